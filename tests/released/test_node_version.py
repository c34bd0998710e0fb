"""This version's command with a released node that still runs, as between an update and the restart."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.base.home.lock import write_note
from node.base.home.paths import find_home
from tests.support.fakes.commands import call_here
from tests.support.fakes.daemon import FakeDaemon


@contextmanager
def released_node(home: Path) -> Iterator[FakeDaemon]:
    """Run a stand-in for 0.10.0."""
    script = {"status": {"node": {"version": "0.10.0"}}, "hold.on": OurFault("as far as the node")}
    with FakeDaemon(find_home(str(home), {}), script) as daemon:
        write_note(str(home / "run/version"), f"{os.getpid()} 0.10.0")
        yield daemon


@pytest.mark.parametrize(("line", "code"), [("run laptop -- true", 125), ("inbox", 5), ("fleet", 5)])
def test_a_command_names_the_restart(tmp_path: Path, line: str, code: int) -> None:
    with released_node(tmp_path):
        ran = call_here(tmp_path, "--json", *line.split())
    error = json.loads(ran.out or ran.err)["error"]
    assert (ran.code, error["reason"]) == (code, "version")
    assert "0.10.0 is still running" in error["message"]
    assert "down && hivemesh" in error["hint"]


def test_the_order_to_stop_all_work_still_reaches_it(tmp_path: Path) -> None:
    with released_node(tmp_path) as daemon:
        ran = call_here(tmp_path, "stop", "--all")
    assert "hold.on" in [operation for operation, _ in daemon.asked], ran.err
