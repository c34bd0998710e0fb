"""Two machines with their projects and the ledger, and the check that follows each step."""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from tests.support.walk import OVER_DEFAULT, OVER_LIMIT, SHORT_DISK
from tests.support.walk.clock import DAY_S, Clock
from tests.support.walk.fetch import Fetcher
from tests.support.walk.ledger import BUDGET_BYTES, SHORT_BYTES, Content, Kind, Pressure, why_forbidden
from tests.support.walk.machines import Machine, Project, settle, until

SLACK_S = 1_800
"""A term counts as over so much earlier, because real time passes during a step and its check."""
GO = """#!/bin/sh
if [ "$1" = mod ] && rm {folder}/slow-install; then touch {folder}/waiting; sleep 600; fi
"""


class World:
    """``laptop`` sends work to ``mini``, and agents work on both.

    Attributes:
        ledger: The contents that must still be there.
        counts: What became of the contents, and how often one was fetched.
    """

    def __init__(self, folder: Path, clock: Clock) -> None:
        self.folder = folder
        self.clock = clock
        self.chance = random.Random()
        self.number = 0
        self.ledger: list[Content] = []
        self.violations: list[str] = []
        self.counts = Counter[str]()
        self._confirmed: list[Content] = []
        self._pressures: dict[Machine, Pressure] = {}
        self._step = ""
        go = folder / "bin/go"
        go.parent.mkdir()
        go.write_text(GO.format(folder=folder))
        go.chmod(0o755)
        self.mini = Machine(folder, "mini", 7000)
        self.notes = _make_project(self.mini, "notes")
        self.add_laptop()

    def add_laptop(self) -> None:
        """Pair a new laptop. Two of its unrelated projects have the same name."""
        self.laptop = Machine(self.folder, f"laptop{self.number}", 7001 + self.number)
        has_option = "--trust" in self.mini.run("invite", "--help").out  # A release has none.
        self.laptop.ask("join", self.mini.ask("invite", *["--trust"] * has_option)["link"])
        self.projects = [_make_project(self.laptop, path) for path in ("first/app", "second/app", "site")]
        self.without_git = Project(self.laptop, self.laptop.user / "loose")
        self.without_git.top.mkdir()
        self.wait_for_link()

    @property
    def machines(self) -> list[Machine]:
        return [self.laptop, self.mini]

    def wait_for_link(self) -> None:
        settle()
        until("the machines are linked", lambda: self.laptop.sees(self.mini) and self.mini.sees(self.laptop))

    def say(self, step: str) -> None:
        """Describe the present step."""
        self._step = f"step {self.number}: {step}"
        print(self._step)
        with (self.folder.parent / "transcript.txt").open("a") as transcript:
            print(f"### {self._step}", file=transcript)

    def invent(self, *paths: str) -> dict[str, str]:
        """Give each path a text that exists nowhere yet."""
        return {path: f"only-{self.number}-{self.chance.getrandbits(48):012x}" for path in paths}

    def of_kind(self, kind: Kind) -> list[Content]:
        return [content for content in self.ledger if content.kind == kind]

    def confirm(self, is_meant: Callable[[Content], object]) -> None:
        """Let this step delete some contents. Those that it leaves stay in the ledger."""
        self._confirmed += filter(is_meant, self.ledger)

    def forget(self, outcome: str, is_meant: Callable[[Content], object]) -> None:
        """Take contents for which HiveMesh no longer answers out of the ledger."""
        for content in list(filter(is_meant, self.ledger)):
            self.ledger.remove(content)
            self.counts[outcome] += 1

    def note_pressure(self, machine: Machine, coming_bytes: int = 0) -> None:
        """Measure a disk before HiveMesh can react. A limit may be exceeded if the whole disk holds more."""
        used_bytes = machine.used_bytes() + coming_bytes
        exceeded = frozenset(name for name, limit in machine.settings.items() if "bytes" in name and used_bytes > limit)
        is_over_default = used_bytes > BUDGET_BYTES and "disk.bytes_max" not in machine.settings
        pressure = Pressure(machine.free_bytes() - coming_bytes < SHORT_BYTES, exceeded, is_over_default)
        self._pressures[machine] = self._pressures.get(machine, pressure) | pressure

    def check(self) -> None:
        """Fetch every content, and judge each loss."""
        earlier = self._pressures
        self._pressures = {}
        for machine in self.machines:
            self.note_pressure(machine)
        settle()
        self.forget("expired", lambda content: content.until_s < time.time() + SLACK_S)
        lost = self._take_lost()
        self.counts["fetches"] += len(self.ledger)
        allowed = []
        for content in lost:
            pressure = earlier.get(content.holder, Pressure()) | self._pressures[content.holder]
            if content in self._confirmed:
                self.counts["deleted on request"] += 1
            elif reason := why_forbidden(content, lost, self.ledger, pressure, time.time()):
                self._note_violation(content, reason)
            else:
                allowed.append(content)
                self.counts[SHORT_DISK] += pressure.is_short and not pressure.exceeded
                self.counts[OVER_LIMIT] += bool(pressure.exceeded) and not pressure.is_short
        if earlier.get(self.mini, Pressure()) | self._pressures[self.mini] == Pressure(is_over_default=True):
            large = [content for content in self.ledger if content.ballast_bytes and not content.is_in_workspace]
            old = [content for content in large if time.time() - content.since_s > DAY_S]
            self.counts[OVER_DEFAULT] += any(content.is_older_version for content in old)
        self._confirmed.clear()
        if allowed:
            self._check_told(allowed)

    def _take_lost(self) -> list[Content]:
        """Take what cannot be fetched out of the ledger.

        A sweep that a timer starts between two fetches also deletes contents that were just fetched. Its one warning
        covers them all, so they must be found in the same step.
        """
        lost: list[Content] = []
        while True:
            fetcher = Fetcher()
            missing = [content for content in self.ledger if not fetcher.can_fetch(content)]
            if not missing:
                return lost
            lost += missing
            self.ledger = [content for content in self.ledger if content not in missing]
            settle()

    def _check_told(self, deleted: list[Content]) -> None:
        """``status`` must warn on the machine from which the work was started, and the list must have the project."""
        settle()
        warnings = {machine: str(machine.ask("status")["warnings"]) for machine in self.machines}
        # Reading the list ends the warnings, so that these excuse no later loss.
        lists = {machine: machine.ask("self", "disk", "--deleted")["machines"] for machine in self.machines}
        for content in deleted:
            owner = content.project.machine if content.project.machine in self.machines else content.holder
            [entries] = [listed["deleted"] for listed in lists[owner] if listed["name"] == content.holder.name]
            projects = {
                entry["project"] or "loose" for entry in entries if entry["reason"] not in ("expired", "chosen")
            }
            if "--deleted" in warnings[owner] and content.project.top.name in projects:
                self.counts["deleted by the rule"] += 1
            else:
                self._note_violation(content, "its owner was not told")

    def _note_violation(self, content: Content, reason: str) -> None:
        path, text = min(content.files.items())
        self.fail(f"{content.kind} is lost, but {reason}: {path} with {text}")

    def fail(self, violation: str) -> None:
        """Note a broken promise, and walk on."""
        self.violations.append(f"{self._step}: {violation}")
        print(f"  VIOLATION: {violation}")


def _make_project(machine: Machine, path: str) -> Project:
    project = Project(machine, machine.user / path)
    project.top.mkdir(parents=True)
    (project.top / ".gitignore").write_text("ckpt/\nout/\n.env\n")
    (project.top / "a.txt").write_text(f"{project.top}\n")
    if path == "site":
        (project.top / "go.mod").write_text("module site\n")
    project.shell("git init -q --template= -b main; git add -A; git commit -qm first")
    return project
