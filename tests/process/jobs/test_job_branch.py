"""An accept on real nodes, which goes on after a kill."""

from __future__ import annotations

import os

import pytest

from tests.process.jobs import KINDS, of_kind, open_job_fleet
from tests.process.nodes import git, until
from tests.support.fakes.trees import write


@pytest.fixture(scope="module", params=KINDS)
def machines(request, tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("line"), **of_kind(request.param, 2), slots=1) as found:
        yield found


@pytest.fixture
def fleet(machines):
    machines.forget()
    return machines


def test_an_accept_goes_on_after_the_node_was_killed_in_the_middle(fleet):
    top = fleet.repository("killed", {f"old/{number}": f"file {number}\n" * 20 for number in range(600)})
    job = fleet.run('[[task]]\nname = "move"\nrun = "mv old new"\n', cwd=top)["job"]
    write(top, {"old/599": "PRIVATE\n" + "file 599\n" * 20})
    command = fleet.home.begin("job", "accept", job)
    until("the first file is written", (top / "new").exists, 120)
    fleet.home.kill()
    fleet.home.finish(command, code=None)
    fleet.home.up()
    fleet.home.run("job", "accept", job, timeout_s=300)
    assert git(fleet.home, top, "status", "--porcelain").split() == ["M", "new/599"]
    assert (len(os.listdir(top / "new")), (top / "new/599").read_text()[:7]) == (600, "PRIVATE")
    until("the machines are linked again", lambda: fleet.home.sees(fleet.nodes[1]), 120)
