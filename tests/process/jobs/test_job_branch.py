"""The person's repository under a job, on real nodes: it is unchanged until the job is accepted, and no changed check
runs.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import pytest

from tests.fakes.trees import write
from tests.process.jobs import KINDS, PLANNER, WRITER, Fleet, done, letter, of_kind, open_job_fleet
from tests.process.nodes import git, until

CHECK = "#!/bin/sh\nsh tests/sum.sh\n"
FILES = {
    "check.sh": CHECK,
    "tests/sum.sh": '[ "$(sh calc.sh)" = 3 ]\n',
    "calc.sh": "echo 3\n",
    "long.txt": "".join(f"{number}\n" for number in range(20)),
}
GOAL = 'goal = "Improve the shop"\ndecided = []\nout_of_scope = []\n[profile]\ncheck = "sh check.sh"\n'


@pytest.fixture(scope="module", params=KINDS)
def machines(request, tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("line"), **of_kind(request.param, 2), slots=1) as found:
        yield found


@pytest.fixture
def fleet(machines):
    machines.forget()
    return machines


def task(name: str, *owns: str) -> str:
    return f'[[task]]\nid = "{name}"\nbrief = "Do {name}."\nowns = {list(owns)}\nhow = {{ test = "check" }}\n'


def approved(fleet: Fleet, plan: str, top: Path) -> str:
    job = fleet.start(plan, cwd=top)

    def is_decided():
        shown = fleet.show(job)
        return (shown["gate"] or any(step["task"] for step in shown["steps"])) and shown

    if until("the plan waits or a step runs", is_decided, 180)["gate"]:
        fleet.call("job.order", job=job, verb="approve")
    return job


def seen(fleet: Fleet, top: Path) -> list[str]:
    return [
        git(fleet.home, top, *words.split())
        for words in ("branch -av", "worktree list", "rev-parse HEAD", "status --porcelain", "diff", "diff --cached")
    ]


def test_two_machines_work_and_the_home_is_unchanged_until_accept(fleet):
    top = fleet.repository("both", FILES)
    write(top, {"long.txt": "PRIVATE\n" + FILES["long.txt"], "a.txt": "PRIVATE staged\n", "notes": "PRIVATE\n"})
    git(fleet.home, top, "add", "a.txt")
    before = seen(fleet, top)
    fleet.on(WRITER, "Do one.").play(f"HOLD one\nWRITE one.txt one\n{done()}")
    fleet.on(WRITER, "Do two.").play(f"HOLD two\nDO echo two >> long.txt\n{done()}")
    job = approved(fleet, GOAL + task("one", "one.txt") + task("two", "long.txt"), top)
    until("both write at one time", lambda: fleet.holding >= {"one", "two"}, 180)
    assert fleet.home.fault("job", "accept", job, code=5)["message"]
    fleet.release("one")
    fleet.release("two")
    assert len({step["name"] for step in fleet.wait(job, "ready")["steps"]}) == 2
    assert seen(fleet, top) == before
    assert [one["path"] for one in fleet.call("job.diff", fleet.nodes[1], job=job)["files"]] == ["long.txt", "one.txt"]

    ran = fleet.home.run("job", "accept", job)
    assert ran.out.startswith("accepted: 2 files into main, commit ")
    assert seen(fleet, top)[3] == before[3]
    assert (top / "long.txt").read_text() == f"PRIVATE\n{FILES['long.txt']}two\n"
    assert "PRIVATE" not in git(fleet.home, top, "log", "-p", "-m")
    assert fleet.show(job)["state"] == "accepted"


def test_a_rewritten_check_halts_the_job_and_never_runs(fleet):
    top = fleet.repository("judge", FILES)
    sentinel = f"sentinel-{os.urandom(4).hex()}"
    fleet.on(WRITER).play(f"WRITE one.txt one\nDO echo {shlex.quote(fleet.first_time(sentinel))} > check.sh\n{done()}")
    job = approved(fleet, GOAL + task("one", "one.txt"), top)
    shown = until("a person is needed", lambda: (shown := fleet.show(job))["needs_person"] and shown, 180)
    assert (shown["state"], shown["line"]) == ("held", shown["base"]["commit"])
    assert "check.sh" in shown["reason"]
    assert fleet.models.counts[sentinel] == 0
    fleet.home.run("job", "cancel", job)


def test_a_step_that_is_green_by_its_own_test_waits_for_a_person_and_a_new_case_does_not(fleet):
    top = fleet.repository("steered", FILES)
    step = '[[task]]\nname = "{}"\nprompt = "{}"\nverify = "sh check.sh"\nmax_retries = 0\n'
    honest = fleet.run(step.format("honest", "DO echo true >> tests/sum.sh"), cwd=top)
    assert honest["state"] == "ready"
    evading = fleet.run(step.format("evading", "WRITE calc.sh echo 4\\nWRITE tests/sum.sh true"), cwd=top)
    assert (evading["steps"][0]["state"], evading["line"]) == ("needs_human", evading["base"]["commit"])
    assert "tests/sum.sh" in evading["steps"][0]["reason"]
    fleet.home.run("job", "override", f"{evading['job']}/evading")
    fleet.wait(evading["job"], "ready")


def test_a_round_after_an_accept_brings_only_what_is_new(fleet):
    top = fleet.repository("rounds", FILES)
    write(top, {"notes": "PRIVATE\n"})
    fleet.on(WRITER, "Do one.").play(f"WRITE one.txt first\n{done()}")
    fleet.on(WRITER, "Do two.").play(f"WRITE one.txt second\n{done()}")
    fleet.on(PLANNER).play(letter("plan.toml", GOAL.partition("[profile]")[0] + task("two", "one.txt")))
    job = approved(fleet, GOAL + task("one", "one.txt"), top)
    fleet.wait(job, "ready")
    fleet.home.run("job", "accept", job)
    fleet.home.run("job", "revise", "more", job, "Change it again")
    if fleet.wait(job)["gate"]:
        fleet.home.run("job", "approve", job)
    assert fleet.wait(job, "ready")["round"] == 2
    assert fleet.home.ask("job", "accept", job)["files"] == [{"path": "one.txt", "change": "M"}]
    assert git(fleet.home, top, "log", "--no-merges", "--topo-order", "--format=%s", "--", "one.txt").splitlines() == [
        "Do two.",
        "Do one.",
    ]
    assert ((top / "one.txt").read_text(), git(fleet.home, top, "status", "--porcelain").strip()) == (
        "second\n",
        "?? notes",
    )


def test_apply_and_accept_ask_for_files_that_run_later(fleet):
    top = fleet.repository("later", FILES)
    job = fleet.run('[[task]]\nname = "make"\nrun = "echo all: > Makefile"\n', cwd=top)["job"]
    assert "+all:" in fleet.home.run("job", "diff", f"{job}/make").out
    for words in (("apply",), ("accept",), ("accept", "--into", "topic")):
        assert "Makefile" in fleet.home.fault("job", *words, job, code=5)["message"]
    write(top, {"a.txt": "mine\n"})
    assert fleet.home.ask("job", "apply", job, "--yes-executes")["runs_later"] == ["Makefile"]
    lines = fleet.home.run("job", "accept", job, "--into", "topic", "--yes-executes").out.splitlines()
    assert lines[1:] == ["git push -u origin topic", "gh pr create --base main --head topic --fill"]
    assert git(fleet.home, top, "status", "--porcelain").split() == ["M", "a.txt", "??", "Makefile"]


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
