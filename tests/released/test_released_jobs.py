"""The jobs of 0.2.0 outlive an update."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.process.jobs import REVIEWER, WRITER, Fleet, done, job_models, kill_tasks, verdict, with_agents
from tests.process.nodes import PROGRAM, git, open_network, repository, until
from tests.released.installation import V0_2_0, Installation

FILES = {"check.sh": '#!/bin/sh\nfor one in tests/*.sh; do sh "$one" || exit 1; done\n', "tests/old.sh": "true\n"}
TASK_FILE = """
[[task]]
name = "a"
prompt = "HOLD file\\nWRITE a.txt two\\nSAY written"
verify = "grep -q two a.txt"
[[task]]
name = "b"
run = "echo {{a.message}} > b.txt"
"""
PLAN = """
goal = "a goal"
decided = []
out_of_scope = []
profile = { check = "./check.sh", test_one = "sh {test}", test_passed = "ok new" }
[[task]]
name = "a"
prompt = "Write NAME."
owns = ["a.py", "tests/new.sh"]
test = "tdd"
"""
TEST_FIRST = (
    "WRITE tests/new.sh test -e a.py && echo ok new\nCOMMIT test\nWRITE a.py code\nCOMMIT code\n"
    f"{done(test='tests/new.sh', red='HEAD~1')}"
)
PROVED = ["red", "prove", "check", "review"]


@contextmanager
def open_old_fleet(folder: Path) -> Iterator[Fleet]:
    """Start one machine of version 0.2.0, which runs its own tasks."""
    with job_models() as models, open_network(folder) as network:
        node = Installation(folder / "installed", V0_2_0).given_to(network.node("laptop"))
        try:
            node.settings = f'runs = "mine"\ntasks.slots = 3\ntasks.network_allow = ["{models.address}"]\n'
            node.environ = with_agents(node.environ, node.user / "bin", models, ("claude", "codex"), real=False)
            yield Fleet(network, [node.up()], models, repository(node))
        finally:
            network.close()
            kill_tasks(node.home)


def start_plan(fleet: Fleet, name: str) -> str:
    job = fleet.start(PLAN.replace("NAME", name), cwd=fleet.repository(name, FILES))
    if fleet.wait(job, "waiting", "running")["gate"]:
        fleet.home.ask("job", "approve", job)
    return job


def passed(fleet: Fleet, job: str) -> list[str]:
    shown = fleet.wait(job)
    assert (shown["state"], {one["attempt"] for one in shown["steps"]}) == ("ready", {1}), json.dumps(shown, indent=1)
    return [one["kind"] for one in shown["steps"][0]["checks"] if one["verdict"] == "pass"]


def test_jobs_of_0_2_0_go_on_after_an_update(tmp_path: Path) -> None:
    with open_old_fleet(tmp_path) as fleet:
        fleet.on(WRITER, "Write written.").play(f"HOLD writer\n{TEST_FIRST}")
        fleet.on(WRITER, "Write reviewed.").play(TEST_FIRST)
        fleet.on(REVIEWER, "Write reviewed.").play(f"HOLD reviewer\n{verdict('approve')}")
        jobs = [fleet.start(TASK_FILE), start_plan(fleet, "written"), start_plan(fleet, "reviewed")]
        until("all are under way", lambda: fleet.holding == {"file", "writer", "reviewer"}, 180)
        fleet.home.end()
        fleet.home.program = PROGRAM
        fleet.home.up()
        for name in ("file", "writer", "reviewer"):
            fleet.release(name)
        assert [passed(fleet, job) for job in jobs] == [["run"], PROVED, PROVED]
        assert git(fleet.home, fleet.shop, "show", f"{fleet.show(jobs[0])['line']}:b.txt") == "written\n"
        assert (len(fleet.prompts(WRITER)), len(fleet.prompts(REVIEWER))) == (3, 2)
