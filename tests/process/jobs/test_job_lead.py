"""The planner from the command line, with a real node and a scripted agent."""

from __future__ import annotations

import pytest

from tests.process.jobs import PLANNER, letter, open_job_fleet
from tests.support.fakes.agents import needs

pytestmark = needs("bwrap")

HEAD = 'decided = ["short lines"]\nout_of_scope = []\n'


def task(name: str) -> str:
    return f'[[task]]\nid = "{name}"\nowns = ["{name}.txt"]\nbrief = "write {name}"\n'


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("lead")) as opened:
        yield opened


def test_plan_only_asks_for_no_profile_and_prints_a_file_that_can_be_run(fleet):
    top = fleet.repository("bare", {"name.txt": "bare"})
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b") + task("c")))
    text = fleet.home.run("job", "start", "write b and c", "--plan-only", cwd=top, timeout_s=180).out
    fleet.home.run("job", "file", "check", "-", stdin=text, cwd=top)
    assert (len(fleet.prompts()), fleet.home.ask("job", "profile", "show", cwd=top)["state"]) == (1, "none")
