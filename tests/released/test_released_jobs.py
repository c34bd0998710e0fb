"""Released versions and jobs: 0.1.0 takes none but answers their items; 0.2.0 takes steps, and its own jobs outlive an
update.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.process.jobs import REVIEWER, WRITER, Fleet, done, job_models, kill_tasks, verdict, with_agents
from tests.process.nodes import PROGRAM, git, open_network, repository, until
from tests.process.terminals import ask
from tests.released.installation import V0_1_0, V0_2_0, Installation


def test_a_machine_of_0_1_0_is_not_harmed_by_jobs(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up("--runs", "mine")
        old = Installation(tmp_path / "installed", V0_1_0).given_to(network.node("old")).up("--runs", "mine")
        network.pair(laptop, old)
        shop, plan = repository(laptop), tmp_path / "tasks.toml"
        plan.write_text(f'[[task]]\nname = "one"\nrun = "test -e {tmp_path}/mended"\nmax_retries = 0\n')
        assert "too old for jobs" in laptop.fault("job", "run", str(plan), "--on", "old", code=2, cwd=shop)["message"]
        job = laptop.ask("job", "run", str(plan), "--detach", cwd=shop)["job"]
        (item,) = until("the old machine lists the item", lambda: old.ask("inbox"))
        assert (item["kind"], job[:12] in old.run("inbox").out, ask(laptop, "job.list")["unreachable"]) == (
            "problem",
            True,
            [],
        )
        (tmp_path / "mended").touch()
        old.run("allow", item["id"])
        assert ask(laptop, "job.follow", job=job, through=True)["state"] == "ready"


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
def open_mixed_fleet(folder: Path, *names: str) -> Iterator[Fleet]:
    """Start machines of which only the last runs tasks; it is of version 0.2.0."""
    with job_models() as models, open_network(folder) as network:
        nodes = [network.node(name) for name in names]
        Installation(folder / "installed", V0_2_0).given_to(nodes[-1])
        try:
            for node in nodes:
                runs = "mine" if node is nodes[-1] else "off"
                node.settings = f'runs = "{runs}"\ntasks.slots = 3\ntasks.network_allow = ["{models.address}"]\n'
                node.environ = with_agents(node.environ, node.user / "bin", models, ("claude", "codex"), real=False)
                node.up()
            for node in nodes[1:]:
                network.pair(nodes[0], node)
            yield Fleet(network, nodes, models, repository(nodes[0]))
        finally:
            network.close()
            for node in nodes:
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
    with open_mixed_fleet(tmp_path, "laptop") as fleet:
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


def test_a_worker_of_0_2_0_takes_the_steps_of_a_job(tmp_path: Path) -> None:
    with open_mixed_fleet(tmp_path, "laptop", "mini") as fleet:
        fleet.on(WRITER, "Write there.").play(TEST_FIRST)
        fleet.release("file")
        jobs = [fleet.start(TASK_FILE), start_plan(fleet, "there")]
        assert [passed(fleet, job) for job in jobs] == [["run"], PROVED]
        assert {task["name"] for job in jobs for task in fleet.tasks(job)} == {"mini"}
