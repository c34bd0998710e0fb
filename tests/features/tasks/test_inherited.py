"""What a run inherits from earlier ones: it has the result of the same steps in place, or names the cause."""

from __future__ import annotations

import random
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.features.fleet import open_network
from tests.features.tasks.test_ignored_files import Fleet
from tests.process.nodes import until
from tests.support.fakes.trees import write

BUILDS = {
    "dist": ("dist/js/app.js", ":"),
    "target": ("target/debug/app", "touch target/CACHEDIR.TAG"),
    "tabix": ("tabix", "chmod +x tabix"),
    "bin/app": ("bin/app", "chmod +x bin/app"),
}
"""By the name of each build: its file, and the last command of its tool."""
IGNORED = "/dist /target /tabix /bin /reports *.log"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("inherited")) as network:
        yield Fleet(*network.mesh("laptop", "mini", "tower"))


def in_place(folder: Path, script: str) -> str:
    return subprocess.check_output(["sh", "-c", script], cwd=folder, text=True)


def build(name: str) -> str:
    file, finish = BUILDS[name]
    return rf"mkdir -p $(dirname {file}); printf '\177ELF' | cat - src/app.py >{file}; {finish}"


def last_task(fleet: Fleet) -> str:
    return str(fleet.laptop.ask("task", "list")[0]["task"])


@contextmanager
def running(fleet: Fleet, top: Path, script: str) -> Iterator[None]:
    """Run a script on mini, and keep its workspace in use during a block."""
    task = fleet.sh(top, f"{script}; echo ready; exec sleep 600", "-d").out.strip()
    until("it runs", lambda: "ready" in fleet.laptop.run("logs", task).out)
    yield
    fleet.laptop.run("stop", task)
    until("it has ended", lambda: fleet.laptop.ask("show", task)["state"] == "cancelled")


@dataclass
class Steps:
    """A person's steps, each taken with runs from ``top``, and in place in ``twin``."""

    fleet: Fleet
    top: Path
    twin: Path
    chance: random.Random
    built: str
    faults: list[str] = field(default_factory=list)

    def judge(self, step: str, got: object, expected: object, notes: str, cause: str) -> None:
        if got != expected and not re.search(cause, notes):
            self.faults.append(f"{step}: {got!r} for {expected!r}, with the notes {notes!r}")

    def edit(self) -> str:
        """Change the source, and return the command that builds it."""
        source = str(self.chance.random())
        for folder in (self.top, self.twin):
            write(folder, {"src/app.py": source})
        in_place(self.twin, build(self.built))
        return build(self.built)

    def check_build(self, step: str, *, is_current: bool = False) -> None:
        file = BUILDS[self.built][0]
        test = f"cat {file}; date >{file}.log"
        ran = self.fleet.sh(self.top, test)
        expected = in_place(self.twin, test)
        self.judge(step, ran.out, expected, ran.err, f"older build on mini .*: {self.built};")
        if "older build" in ran.err and (is_current or ran.out == expected):
            self.faults.append(f"{step}: a needless note: {ran.err}")

    def build_there(self) -> None:
        self.fleet.sh(self.top, self.edit())
        self.check_build("build there", is_current=True)

    def build_at_home(self) -> None:
        in_place(self.top, self.edit())
        self.check_build("build at home")

    def build_on_another_machine(self) -> None:
        self.fleet.sh(self.top, self.edit(), on="tower")
        self.check_build("build on another machine")

    def build_beside_a_server(self) -> None:
        with running(self.fleet, self.top, self.edit()):
            self.fleet.sh(self.top, self.edit())
        self.check_build("build beside a server", is_current=True)

    def lint_beside_a_build(self) -> None:
        with running(self.fleet, self.top, self.edit()):
            self.fleet.sh(self.top, "date >lint.log")
        self.check_build("lint beside a build", is_current=True)


@pytest.mark.parametrize("seed", [1, *soak_only(*range(2, 13))])
def test_each_result_is_that_of_the_same_steps_in_place_or_its_cause_is_named(fleet: Fleet, tmp_path: Path, seed: int):
    top = fleet.project(f"steps-{seed}", {}, IGNORED)
    twin = shutil.copytree(top, tmp_path / "twin")
    steps = Steps(fleet, top, twin, random.Random(seed), list(BUILDS)[seed % len(BUILDS)])
    steps.build_beside_a_server()  # Both workspaces have a build from now on.
    kinds = [steps.build_there, steps.build_at_home, steps.build_on_another_machine, steps.lint_beside_a_build]
    for step in steps.chance.sample(kinds, len(kinds)):
        step()
    assert not steps.faults, "\n".join(steps.faults)


def test_a_run_from_a_folder_that_is_not_sent_starts_nowhere_else(fleet: Fleet):
    top = fleet.project("cmake", {"build/Makefile": "test:"}, "/build")
    ran = fleet.sh(top / "build", "ls", code=125)
    assert (ran.out, "has nothing in build/ yet" in ran.err) == ("", True)
    assert fleet.sh(top / "build", "ls", "--with .").out == "Makefile\n"


def test_a_missing_build_behind_a_workspaces_link_is_named(fleet: Fleet):
    top = fleet.project("workspace", {"packages/codec/dist/index.js": ""}, "node_modules")
    write(top, {"packages/codec/package.json": "{}"})
    (top / "node_modules").mkdir()
    (top / "node_modules/codec").symlink_to("../packages/codec")
    script = "echo Error: Cannot find module \\'$PWD/node_modules/codec/dist/index.js\\'; false"
    assert "add --with packages/codec/dist" in fleet.sh(top, script, code=1).err


def test_parts_that_write_one_report_are_warned(fleet: Fleet):
    top = fleet.project("shared-report", {}, IGNORED)
    script = "mkdir -p reports; echo $HIVEMESH_SHARD >reports/all.xml"
    notes = fleet.sh(top, script, "--split --parts 2 --artifact reports").err
    assert re.findall("warning: ([^,]*)", notes) == ["several parts wrote reports/all.xml"]
    assert len(re.findall(r"(?m)^  hivemesh .*apply ", notes)) == 2


def test_a_file_of_an_earlier_run_does_not_replace_a_newer_one_without_a_yes(fleet: Fleet):
    top = fleet.project("newer", {}, IGNORED)
    fleet.sh(top, "mkdir reports; echo there >reports/old")
    fleet.sh(top, "echo there >reports/own")
    write(top, {"reports/old": "here\n"})
    refusal = fleet.laptop.fault("apply", last_task(fleet), "--artifact", "reports", cwd=top, code=5)
    assert (refusal["reason"], (top / "reports/old").read_text()) == ("needs_yes", "here\n")
