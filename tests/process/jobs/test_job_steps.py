"""The steps of jobs on a real node: proof, review and conflicts. ``tests/unit/node/jobs/steps`` has the rules."""

import os

import pytest

from tests.process.jobs import KINDS, REVIEWER, WRITER, done, of_kind, open_job_fleet
from tests.process.nodes import git

RUN_ALL = '#!/bin/sh\nfor one in tests/*.sh; do sh "$one" || { echo "FAILED $one"; exit 1; }; done\n'
FILES = {"check.sh": RUN_ALL, "tests/old.sh": "test ! -e broken\n"}


@pytest.fixture(scope="module", params=KINDS)
def shared(request, tmp_path_factory):
    # The distiller runs after its job, so it would appear among the next test's agents.
    folder = tmp_path_factory.mktemp("steps")
    with open_job_fleet(folder, **of_kind(request.param, 1), settings="hive.distil = false") as fleet:
        yield fleet


@pytest.fixture
def fleet(shared):
    shared.forget()
    return shared


def task(name, prompt, *lines):
    return f"[[task]]\nname = '{name}'\nprompt = '''\n{prompt}\n'''\n" + "".join(f"{line}\n" for line in lines)


def planned(fleet, *tasks, **profile):
    """Run a plan with a goal in a repository of its own; returns the job at rest, and the repository."""
    top = fleet.repository(f"r{os.urandom(3).hex()}", FILES)
    table = "".join(f"{key} = '''{value}'''\n" for key, value in ({"check": "./check.sh"} | profile).items())
    job = fleet.start(f'goal = "a goal"\ndecided = []\nout_of_scope = []\n[profile]\n{table}{"".join(tasks)}', cwd=top)
    if fleet.wait(job)["gate"]:
        fleet.home.ask("job", "approve", job)
    return fleet.wait(job), top


def states(job):
    return {one["step"]: one["state"] for one in job["steps"]}


def verdicts(job):
    return [(one["kind"], one["verdict"]) for one in job["steps"][0]["checks"]]


def test_a_conflict_goes_back_once_with_its_markers(fleet):
    fleet.on("Resolve the merge conflicts").play("DO grep -c '^<<<<<<<' same.txt\nWRITE same.txt both")
    job = fleet.run(task("a", "WRITE same.txt a") + task("b", "WRITE same.txt b"))
    assert (job["state"], [one["attempt"] for one in job["steps"]]) == ("ready", [1, 1])
    assert git(fleet.home, fleet.shop, "show", f"{job['line']}:same.txt").strip() == "both"
    assert fleet.prompts("Resolve the merge conflicts")[-1].results[0].strip() == "1"


def test_a_command_gets_an_earlier_steps_words_as_data_and_odd_names_are_merged(fleet):
    steps = task("a", "DO touch \"$(printf 'caf\\351')\"\nSAY it is $(touch canary); true")
    job = fleet.run(f"{steps}[[task]]\nname = 'b'\nrun = 'printf %s {{{{a.message}}}} > said.txt'\n")
    assert job["state"] == "ready"
    assert git(fleet.home, fleet.shop, "show", f"{job['line']}:said.txt").strip() == "it is $(touch canary); true"
    assert "canary" not in git(fleet.home, fleet.shop, "ls-tree", job["line"])


def test_a_step_is_proved_checked_and_reviewed_by_the_other_agent(fleet):
    script = "\n".join(
        (
            "WRITE tests/new.sh test -e a.py && echo ok new",
            "COMMIT test",
            "WRITE a.py code",
            "COMMIT code",
            done(test="tests/new.sh", red="HEAD~1"),
        )
    )
    job, _ = planned(
        fleet,
        task("a", script, 'owns = ["a.py", "tests/new.sh"]', 'test = "tdd"'),
        test_one="sh {test}",
        test_passed="ok new",
    )
    assert (job["state"], verdicts(job)) == ("ready", [(kind, "pass") for kind in ("red", "prove", "check", "review")])
    assert {fleet.prompts(WRITER)[0].agent, fleet.prompts(REVIEWER)[0].agent} == {"claude", "codex"}
