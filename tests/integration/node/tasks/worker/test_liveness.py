"""Tasks whose requester is unreachable: they continue or end, as the settings and the offer state."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
import trio

from mesh.base.clock import Now, read_clock
from node.base.config.run_settings import RunSettings
from node.tasks.requester.request import RunRequest
from tests.support.fakes.machines import FAST, Fleet
from tests.support.fakes.overlays import until

HASTY = dataclasses.replace(FAST, liveness_s=0.02)
FINISHES, KILLS = RunSettings(runs="mine"), RunSettings(runs="mine", partition="kill", partition_wait_s=300)


@pytest.mark.parametrize(
    ("asker", "worker", "ends"),
    [(FINISHES, FINISHES, False), (FINISHES, KILLS, True), (KILLS, FINISHES, True)],
    ids=["finish", "worker", "offer"],
)
async def test_with_an_unreachable_requester_a_task_finishes_or_is_killed_by_the_clock_that_runs_during_sleep(
    tmp_path: Path, asker: RunSettings, worker: RunSettings, ends: bool
):
    """The machine slept as far as its steady clock can tell; the wall clock does not show it."""
    fleet = Fleet(tmp_path)
    laptop, mini = (
        fleet.machine("laptop", settings=asker, times=HASTY),
        fleet.machine("mini", settings=worker, times=HASTY),
    )
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up() as works:
            script = f"while ! test -e {tmp_path}/go; do sleep 0.02; done; echo end"
            task = (await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task
            await until(lambda: asks.task(task.text_id).state == "running")
            fleet.network.cut(laptop.node, mini.node)
            laptop.state = "stale"
            await trio.sleep(0.1)
            assert works.task(task.text_id).state == "running", "the wait has not passed"
            mini.clock = lambda: Now(read_clock().wall_ms, read_clock().steady_s + 301)
            if ends:
                over = await works.wait_final(works.task(task.text_id).key)
                assert (over.state, over.reason) == ("cancelled", "partition")
            else:
                await trio.sleep(0.1)
                (tmp_path / "go").touch()
                assert (await works.wait_final(works.task(task.text_id).key)).state == "done"
            laptop.state = "live"
            fleet.network.mend(laptop.node, mini.node)
            ended = await asks.wait_final(task.key)
            assert (ended.state, ended.reason) == (("cancelled", "partition") if ends else ("done", ""))


async def test_a_machine_that_is_live_through_others_counts_as_reachable(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop", times=HASTY), fleet.machine("mini", settings=KILLS, times=HASTY)
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up() as works:
            script = f"while ! test -e {tmp_path}/go; do sleep 0.02; done"
            task = (await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task
            await until(lambda: asks.task(task.text_id).state == "running")
            fleet.network.cut(laptop.node, mini.node)
            mini.clock = lambda: Now(read_clock().wall_ms, read_clock().steady_s + 301)
            await trio.sleep(0.1)
            (tmp_path / "go").touch()
            assert (await works.wait_final(works.task(task.text_id).key)).state == "done"
