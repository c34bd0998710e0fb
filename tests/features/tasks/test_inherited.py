"""The folders and output that a run inherits from earlier ones, or lacks."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.features.fleet import open_network
from tests.features.tasks.test_ignored_files import Fleet
from tests.process.nodes import until
from tests.support.fakes.trees import write

IGNORED = "/dist /target /tabix /bin /reports *.log"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_network(tmp_path_factory.mktemp("inherited")) as network:
        yield Fleet(*network.mesh("laptop", "mini", "tower"))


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
