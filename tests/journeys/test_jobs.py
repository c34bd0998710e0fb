"""A job runs on two machines and is accepted."""

from __future__ import annotations

from pathlib import Path

from tests.process.jobs import open_job_fleet

PLAN = """
[[task]]
name = "one"
on = "mini"
run = "echo 1 > one.txt"

[[task]]
name = "two"
on = "laptop"
after = ["one"]
run = "cat one.txt one.txt > two.txt"
"""


def test_a_step_builds_on_one_of_another_machine_and_the_work_tree_changes_only_at_the_accept(tmp_path: Path) -> None:
    with open_job_fleet(tmp_path, 2, sandbox=False) as fleet:
        top = fleet.repository("twice")
        job = fleet.start(PLAN, cwd=top)
        assert [step["name"] for step in fleet.wait(job, "ready")["steps"]] == ["mini", "laptop"]
        assert not (top / "two.txt").exists()
        fleet.home.run("job", "accept", job)
        assert (top / "two.txt").read_text() == "1\n1\n"
