"""A job with a kill or a broken link at every event; ``-s`` prints each point."""

from __future__ import annotations

from contextlib import suppress
from itertools import cycle
from pathlib import Path

import pytest

from mesh.base.errors import MeshError
from tests.process.jobs import KINDS, PLANNER, REVIEWER, WRITER, Fleet, done, letter, of_kind, open_job_fleet, verdict
from tests.process.jobs.test_job_crashes import PLAN, check_end, drive, fleet, is_dead, job_in, restart, shared
from tests.process.nodes import until

__all__ = ["fleet", "shared"]  # fixtures


@pytest.mark.parametrize("kind", KINDS)
def test_the_home_of_a_goal_is_killed_at_every_event(tmp_path: Path, kind: str) -> None:
    """Planner, gate, writer, check, a review with a finding, and the full check."""
    plan = (
        'goal = "b"\ndecided = []\nout_of_scope = []\n[[task]]\nid = "b"\nowns = ["b.txt", "c.txt"]\n'
        'brief = "write b"\nhow = { test = "check" }\n'
    )
    with open_job_fleet(tmp_path, **of_kind(kind, 2), settings="hive.distil = false") as fleet:
        home, log = fleet.home, tmp_path / "log"
        fleet.on(PLANNER).play(letter("plan.toml", plan))
        fleet.on(WRITER).play(f"WRITE b.txt first\n{done()}", f"WRITE b.txt second\n{done()}")
        fleet.on(REVIEWER).play(verdict("changes", "write it again"), verdict("approve"))
        home.ask("job", "profile", "edit", "check", "test -s a.txt", "--anyway", cwd=fleet.shop)
        restart(home, log, "jobs", "after", 1)
        assert home.first_line()
        with pytest.raises((MeshError, OSError)):
            fleet.call("job.start", cwd=str(fleet.shop), text="b")
        home.end(None)
        drive(
            fleet,
            fleet.shop,
            job_in(fleet, fleet.shop),
            lambda: is_dead(home) and restart(home, log, "jobs", "after", 1),
            "approve",
        )
        points, turns = log.read_text().splitlines(), [len(fleet.prompts(role)) for role in (PLANNER, WRITER, REVIEWER)]
        print(
            "",
            *(f"goal\t{point}" for point in points),
            f"= goal: {len(points)} points; accepted; turns of planner, writer and reviewer {turns}",
            sep="\n",
        )
        assert ((fleet.shop / "b.txt").read_text(), turns, len(points) >= 20) == ("second\n", [1, 2, 2], True)


@pytest.mark.parametrize("victim", [0, 1], ids=["home", "worker"])
def test_a_node_is_killed_at_the_commits_of_its_tasks(fleet: Fleet, tmp_path: Path, victim: int) -> None:
    """Some lives are long enough for a task to start; else the job would rightly give up and ask."""
    top, node, log = fleet.repository(f"tasks{victim}"), fleet.nodes[victim], tmp_path / "log"
    faults = zip(cycle(("after", "before")), (1, 2, 2, 3, 3, 4, 4, 5, 1, 2, 2, 3, 3, 4, 1, 2))
    restart(node, log, "tasks", *next(faults))
    assert node.first_line()
    until("all are linked", lambda: node.sees(*(other for other in fleet.nodes if other is not node)))
    with suppress(MeshError, OSError):
        fleet.call("job.start", cwd=str(top), plan=PLAN)

    def revive() -> None:
        if is_dead(node):
            restart(node, *((log, "tasks", *fault) if (fault := next(faults, None)) else ()))

    shown = drive(fleet, top, job_in(fleet, top), revive)
    restart(node)
    check_end(fleet, top, shown, log, ("home, tasks", "worker")[victim], 5)


def test_the_links_break_at_every_event(fleet: Fleet, tmp_path: Path) -> None:
    top, log = fleet.repository("links"), tmp_path / "log"
    restart(fleet.home, log, "jobs", "cut", 1)
    assert fleet.home.first_line()
    until("all are linked", lambda: fleet.home.sees(*fleet.nodes[1:]))
    shown = drive(fleet, top, fleet.call("job.start", cwd=str(top), plan=PLAN)["job"], lambda: None)
    check_end(fleet, top, shown, log, "links", 5)
