"""Tests of `retry`: another attempt starts only after the one before has ended or its lease has expired, and only the
newest counts.
"""

from __future__ import annotations

import dataclasses
import shutil
from pathlib import Path

import pytest
import trio

from mesh.base.clock import Now, read_clock
from mesh.base.errors import Refused, Usage
from node.base.config.run_settings import RunSettings
from node.base.peers.purposes import PURPOSE_OFFER
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.lease import LEASE_S, LEASE_SLACK_S
from node.tasks.state.output_reader import Frame
from node.tasks.state.task import Key, Task, folder_name
from tests.process.tasks.test_task_system import repository
from tests.support.fakes.machines import FAST, Fleet, Machine
from tests.support.fakes.overlays import until

HASTY = dataclasses.replace(FAST, liveness_s=0.02)
MINE = RunSettings(runs="mine")


def later(machine: Machine, seconds: float) -> None:
    machine.clock = lambda: Now(read_clock().wall_ms, read_clock().steady_s + seconds)


async def said(runs: Tasks, key: Key) -> bytes:
    return b"".join([piece.data async for piece in runs.follow(key) if isinstance(piece, Frame)])


def states(runs: Tasks, task: Task) -> list[tuple[int, str, str]]:
    return [(one.key.attempt, one.state, one.reason) for one in runs.context.store.attempts(task.key)]


async def test_a_failed_task_is_retried_with_the_same_tree(tmp_path: Path):
    folder = repository(tmp_path / "shop", a="sent\n")
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up() as works:
            script = f"cat a; echo x >> {tmp_path}/n; test $(wc -l < {tmp_path}/n) = 2"
            first = (await asks.start(RunRequest(mini.node, ["sh", "-c", script], cwd=folder))).task
            assert (await asks.wait_final(first.key)).state == "failed"
            (folder / "a").write_text("changed since\n")
            second = await asks.retry(first.key)
            over = await asks.wait_final(second.key)
            assert (over.state, over.key.attempt, over.spec) == ("done", 2, first.spec)
            assert await said(asks, second.key) == await said(asks, first.key) == b"sent\n"
            assert asks.task(first.text_id).key == second.key, "people mean the newest attempt"
            assert states(asks, first) == [(1, "failed", "exit"), (2, "done", "")]
            assert [one.state for one in works.context.store.attempts(works.task(first.text_id).key)] == [
                "failed",
                "done",
            ]
            with pytest.raises(Refused) as refused:
                await asks.retry(first.key)
            assert refused.value.reason == "not_over"
            third = await asks.retry(second.key)
            assert (await asks.wait_final(third.key)).state == "failed"
            assert await said(asks, third.key) == b"sent\n", "what went well can be done again too"
            shutil.rmtree(laptop.folder / "tasks" / folder_name(third.key) / "sent")
            with pytest.raises(Refused) as refused:
                await asks.retry(third.key)
            assert refused.value.reason == "no_tree"
            with pytest.raises(Usage):
                await works.retry(works.task(first.text_id).key)


async def test_a_task_that_may_still_run_is_not_retried(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up():
            task = (await asks.start(RunRequest(mini.node, ["sleep", "300"]))).task
            await until(lambda: asks.task(task.text_id).state == "running")
            later(laptop, LEASE_S + LEASE_SLACK_S + 1)
            with pytest.raises(Refused) as refused:
                await asks.retry(task.key)
            assert refused.value.reason == "not_over", "its machine talks to this one all the time"
            fleet.network.cut(laptop.node, mini.node)
            await until(
                lambda: (
                    asks.json(asks.task(task.text_id))["unheard_s"] is not None
                    and task.key not in asks.tracker._open_channels
                )
            )
            with pytest.raises(Refused, match="run twice"):
                await asks.retry(task.key)
            fleet.network.mend(laptop.node, mini.node)
            await asks.cancel(task.key)
            assert (await asks.wait_final(task.key)).state == "cancelled"
            assert (await asks.retry(task.key)).key.attempt == 2
            await asks.cancel(dataclasses.replace(task.key, attempt=2))
            await asks.wait_final(dataclasses.replace(task.key, attempt=2))


async def test_after_the_lease_a_retry_supersedes_the_task_and_its_late_success_is_ignored(tmp_path: Path):
    """Both attempts are listed, the worker ends the older one before the newer one starts, and no file is
    overwritten.
    """
    fleet = Fleet(tmp_path)
    laptop, mini = (
        fleet.machine("laptop", times=HASTY),
        fleet.machine("mini", settings=RunSettings(runs="mine", slots=4)),
    )
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up() as works:
            script = (
                f"echo x >> {tmp_path}/began; while ! test -e {tmp_path}/go; do sleep 0.02; done; "
                f"echo x >> {tmp_path}/ended; echo end"
            )
            first = (await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task
            await until(lambda: asks.task(first.text_id).state == "running")
            fleet.network.cut(laptop.node, mini.node)
            await until(lambda: first.key not in asks.tracker._open_channels)
            later(laptop, LEASE_S + LEASE_SLACK_S + 1)
            assert asks.json(asks.task(first.text_id))["unheard_s"] > LEASE_S
            second = await asks.retry(first.key)
            assert states(asks, first) == [(1, "lost", "superseded"), (2, "queued", "")]
            fleet.network.mend(laptop.node, mini.node)
            await until(lambda: asks.task(first.text_id).state == "running")
            assert [one.state for one in works.context.store.attempts(works.task(first.text_id).key)] == [
                "cancelled",
                "running",
            ]
            (tmp_path / "go").touch()
            assert (await asks.wait_final(second.key)).state == "done"
            assert (tmp_path / "began").read_text() == "x\nx\n"
            assert (tmp_path / "ended").read_text() == "x\n"
            assert states(asks, first) == [(1, "lost", "superseded"), (2, "done", "")]
            assert await said(asks, second.key) == b"end\n"
            opened = [purpose for _, _, purpose in fleet.network.opened]
            assert opened.count(PURPOSE_OFFER.number) == 2


async def test_the_offer_of_an_older_attempt_is_refused(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up() as works:
            first = (await asks.start(RunRequest(mini.node, ["false"]))).task
            await asks.wait_final(first.key)
            second = await asks.retry(first.key)
            await asks.wait_final(second.key)
            await works.context.store.forget([works.context.store.attempts(works.task(first.text_id).key)[0].key])
            stored = asks.context.store.get(first.key)
            assert stored is not None
            await asks.context.store.put(dataclasses.replace(stored, state="offered"))
            await asks.tracker.track(first.key)
            await until(lambda: states(asks, first)[0][1] == "refused")
            assert states(asks, first)[0] == (1, "refused", "superseded")


async def test_with_partition_kill_an_unreachable_worker_has_ended_the_task(tmp_path: Path):
    """The task becomes lost by itself; a restart of the requester starts its waiting time again."""
    fleet = Fleet(tmp_path)
    kills = RunSettings(runs="mine", partition="kill", partition_wait_s=60)
    laptop, mini = fleet.machine("laptop", settings=kills), fleet.machine("mini")
    with trio.fail_after(20):
        async with mini.up():
            async with laptop.up() as asks:
                task = (await asks.start(RunRequest(mini.node, ["sleep", "300"]))).task
                await until(lambda: asks.task(task.text_id).state == "running")
            fleet.network.cut(laptop.node, mini.node)
            async with laptop.up() as asks:
                await until(lambda: asks.tracker.unreachable_s(task.key) > 0.2)
                assert asks.task(task.text_id).state == "running"
                later(laptop, 60 + LEASE_SLACK_S + 1)
                over = await asks.wait_final(task.key)
                assert (over.state, over.reason) == ("lost", "lease")
                assert "60 s" in over.detail
                laptop.clock = read_clock
            fleet.network.mend(laptop.node, mini.node)
            async with laptop.up() as asks:
                assert asks.task(task.text_id).state == "lost"
                second = await asks.retry(task.key)
                await until(lambda: asks.task(task.text_id).state == "running")
                await asks.cancel(second.key)
                assert (await asks.wait_final(second.key)).state == "cancelled"


async def test_a_crash_during_a_retry_leaves_no_directory_without_a_record(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(20):
        async with laptop.up() as asks, mini.up():
            task = (await asks.start(RunRequest(mini.node, ["false"]))).task
            await asks.wait_final(task.key)
        stray = laptop.folder / "tasks" / folder_name(dataclasses.replace(task.key, attempt=2))
        stray.mkdir()
        (stray / "pack").touch()
        async with laptop.up() as asks:
            while asks.context.orphans:  # noqa: ASYNC110
                await trio.sleep(0.01)
            assert not stray.exists()
            assert (laptop.folder / "tasks" / folder_name(task.key)).exists()
            assert asks.task(task.text_id).state == "failed"
