"""Each protection against each way in which an agent runs, set before and after its start, here and elsewhere.

The agents run on ``mini``. One command serves the cells of all ways, and the agents that start under one protection are
the running ones of the next. The column ``delegated`` of the further agents is in
``tests/process/tasks/test_further_agents.py``.
"""

from __future__ import annotations

import itertools
import json
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from tests.process.budgets import items
from tests.process.moves import Machine, open_machines
from tests.process.nodes import repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask
from tests.process.ways import WAYS, Site, task
from tests.support.fakes import puppet_agent
from tests.support.fakes.agents import needs

pytestmark = needs("tmux", "bwrap")
TABLE = """
                by_hand  headless  terminal  sandboxed  as_me    delegated  job        auto
deny   running  denied   denied    denied    denied     denied   denied     denied     denied
deny   before   denied   denied    denied    denied     denied   denied     denied     denied
ask    running  asked    asked     asked     asked      asked    asked      asked      asked
ask    before   asked    asked     asked     asked      asked    asked      asked      asked
limit  running  limited  limited   limited   limited    limited  limited    limited    limited
limit  before   limited  limited   limited   limited    limited  waits      waits      waits
stop   running  paused   paused    paused    paused     paused   ended      ran        ended
stop   before   ran      ran       ran       ran        waits    waits      waits      waits
"""
"""The effect on an agent's next call, wherever the command was typed. Where it ``ran``, the command must say so."""
DELEGATED = ("delegated", "auto")
_NUMBERS = itertools.count()


def prepared(machines: list[Machine], ending: ExitStack) -> Site:
    laptop, mini = (one.node for one in machines)
    for key, value in (("tasks.sandbox", "auto"), ("terminals.allow", "mine"), ("tasks.slots", "12")):
        ask(mini, "config.set", key=key, value=value)
    for node, runs in ((laptop, "off"), (mini, "mine")):
        node.run("init", "--yes", "--agent", "claude", "--runs", runs)
        (repository(node, "shop") / ".gitignore").write_text("puppet-*\n")
    return Site(laptop, mini, ending)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    program = tmp_path_factory.mktemp("bin") / "claude"
    program.write_text(f"#!{os.path.realpath(sys.executable)} -IS\n{Path(puppet_agent.__file__).read_text()}")
    program.chmod(0o755)
    with (
        open_machines(tmp_path_factory.mktemp("ways"), "laptop", "mini", path=str(program.parent)) as machines,
        ExitStack() as ending,
    ):
        # A task with --as-me gets the PATH of a login shell.
        (machines[1].node.user / ".profile").write_text(f"PATH={program.parent}:$PATH\n")
        yield prepared(machines, ending)


class Puppet:
    """One light agent."""

    def __init__(self, site: Site, way: str, start=None) -> None:
        self.site, self.way, self.name = site, way, f"puppet-{way}{next(_NUMBERS)}"
        self.id = (start or WAYS[way])(site, self.name)
        self.reply: Path | None = None

    def folder(self) -> Path | None:
        places = (self.site.there.glob(self.name), self.site.mini.home.glob(f"tasks/*/tree/{self.name}"))
        return next(itertools.chain(*places), None)

    def task(self) -> dict:
        return next((one for one in ask(self.site.mini, "tasks") if self.id in (one["task"], one["job"])), {})

    def waits(self) -> bool:
        if self.way == "job":
            job = ask(self.site.mini, "job.show", job=self.id)
            return job["state"] == "held" or "limit" in (job["steps"][0]["reason"] or "")
        return self.task().get("reason") in ("limit", "hold")

    def call(self, command: str) -> str:
        """Have it make a call, and return the effect."""
        until(f"{self.name} runs or waits", lambda: self.folder() or self.waits())
        if (folder := self.folder()) is None:
            return "waits"
        self.reply = folder / f"{next(_NUMBERS)}.reply"
        self.reply.with_suffix(".order").symlink_to(command)
        return until(f"{self.name} has an answer to {command}", lambda: self.effect() or self.prompt(command))

    def prompt(self, command: str) -> str:
        """Return the effect on a task's call that waits in the inbox; one that a line asks about is denied."""
        for item in ask(self.site.mini, "inbox", covered=True):
            if item["task"] and item["task"] == self.task().get("task") and command in item["command"]:
                if "is reached" in item["what"]:
                    return "limited"
                answer(self.site.mini, item, "deny")
                return "asked"
        return ""

    def effect(self) -> str:
        if self.reply is None or not self.reply.exists():
            return ""
        reply = json.loads(self.reply.read_text())
        found = reply.get("hookSpecificOutput", {})
        verdict, reason = found.get("permissionDecision"), found.get("permissionDecisionReason", "")
        if reply.get("decision") == "block":
            return "refused"
        if reply.get("continue") is False:
            return "limited" if "is reached" in reason else "paused"
        if verdict == "ask" or "It waits in the inbox" in reason:
            return "asked" if "ask command=" in reason else reason
        if verdict == "deny":
            return "denied" if "deny command=" in reason else reason
        return "ran"


class Cells:
    """Checks cells with the agents that were started last, one for each way."""

    def __init__(self, site: Site) -> None:
        titles, *rows = map(str.split, TABLE.strip().splitlines())
        self.rows = {tuple(row[:2]): dict(zip(titles, row[2:], strict=True)) for row in rows}
        self.left = set(self.rows)
        self.site = site
        self.agents: dict[str, Puppet] = {}

    def start_anew(self) -> None:
        self.site.ending.close()
        self.agents = {way: Puppet(self.site, way) for way in WAYS}

    def check(self, protection: str, when: str, where: str, **known: str) -> dict[str, str]:
        found = {way: known.get(way) or one.call(f"make {protection}-{where}") for way, one in self.agents.items()}
        assert found == self.rows[protection, when], f"{protection}, {when}, typed on {where}"
        self.left.remove((protection, when))
        return found

    def check_free(self) -> None:
        for one in self.agents.values():
            until(f"{one.name} runs", one.folder)
            assert one.call("make free") == "ran", one.name


def test_each_protection_has_the_effect_that_its_command_prints(site: Site):
    laptop, mini, cells = site.laptop, site.mini, Cells(site)

    def binds(node, *words: str) -> None:
        """Type a command; on a busy machine, again until the other one has confirmed it."""
        said = until("it is confirmed", lambda: "not confirmed" not in (err := node.run(*words).err) and err)
        assert said.startswith(
            ("applies to laptop, mini\n", "applies to mini, laptop\n", "applies only to this machine")
        ), said

    cells.start_anew()
    cells.check_free()
    typed_on = {"deny": laptop, "ask": mini}
    for action, node in typed_on.items():
        options = ["--everywhere"] if node is laptop else []
        binds(node, "rule", "add", *options, f'{action} command="make {action}-{node.name}"')
        cells.check(action, "running", node.name)

    binds(laptop, "spend", "limit", "--tokens", "5k", "--per", "day")
    cells.check("limit", "running", "laptop")
    assert [cells.agents[way].call("prompt") for way in ("by_hand", "headless")] == ["ran", "refused"]
    check_one_yes_frees_all(cells)
    binds(laptop, "spend", "limit", "--tokens", "4k", "--per", "day", "--then", "stop")
    until("a sandbox takes no prompt", lambda: cells.agents["sandboxed"].call("prompt") == "refused")
    cells.start_anew()
    cells.check("limit", "before", "laptop")
    binds(laptop, "spend", "limit", "--tokens", "20m", "--per", "day")
    cells.check_free()  # Below a limit nothing asks.
    laptop.run("spend", "limit", "--remove")
    until("mini has no limit", lambda: not ask(mini, "spend")["limits"])
    for action, node in typed_on.items():
        cells.check(action, "before", node.name)

    until("it lists all", lambda: sum(one["status"] != "ended" for one in ask(laptop, "fleet")) == len(WAYS))
    ran = laptop.run("stop", "--all")
    said = ran.out + ran.err
    until("they have ended", lambda: {cells.agents[way].task()["state"] for way in DELEGATED} == {"cancelled"})
    found = cells.check("stop", "running", "laptop", **dict.fromkeys(DELEGATED, "ended"))
    assert f"{list(found.values()).count('paused')} sessions paused, and no task starts" in said
    assert f"of the job {cells.agents['job'].id[:12]} finishes its turn" in said
    assert "sessions that you start from now on are not paused" in said
    cells.start_anew()
    cells.check("stop", "before", "laptop")
    laptop.run("fleet", "release", "--sessions", "--yes")
    cells.check_free()
    assert not cells.left
    site.ending.close()


def check_one_yes_frees_all(cells: Cells) -> None:
    laptop = cells.site.laptop
    (item,) = until("an item covers all", lambda: [one for one in items(laptop, "limit") if len(one["covers"]) == 4])
    assert [one["id"] for one in ask(laptop, "inbox") if "limit" in one["what"]] == [item["id"]]
    answer(laptop, item, "allow")
    for way in (*DELEGATED, "job"):
        assert until("the call that waited has an answer", cells.agents[way].effect) == "ran"

    def about_limits() -> list[str]:
        return [one["what"] for one in ask(laptop, "inbox", covered=True) if "limit" in one["what"]]

    # No hook can wake a puppet, so each of the four in a terminal asks to go on.
    until("only those ask", lambda: ["no longer holds" in what for what in about_limits()] == [True] * 4)
    cells.check_free()
    until("nothing waits", lambda: not about_limits())


def test_an_agent_that_is_the_command_of_a_task_escapes_and_is_named(site: Site):
    with ExitStack() as ending:
        own = replace(site, ending=ending)
        ask(site.mini, "config.set", key="tasks.sandbox", value="off")
        ending.callback(ask, site.mini, "config.set", key="tasks.sandbox", value="auto")
        bare = Puppet(own, "command", lambda site, prompt: task(site, "run", "--", "claude", "-p", prompt))
        until("it runs", lambda: bare.folder() and bare.task()["state"] == "running")
        said = site.mini.run("rule", "add", 'deny command="make bare"').err
        assert bare.call("make bare") == "ran"
        assert "applies" not in said
        assert f"task {bare.id[:12]} runs an agent without hooks" in said
