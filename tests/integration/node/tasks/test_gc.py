"""Tests of garbage collection: what is deleted, and what never is."""

from __future__ import annotations

import dataclasses
import os
import shutil
import time
from pathlib import Path

import pytest
import trio

from mesh.base.names import NodeId, TaskId
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import STATES, Hop, TaskSpec
from node.tasks.executor.job import JobSpec
from node.tasks.gc import DAY_MS, remove_orphans, sweep_old, tidy_caches
from node.tasks.launcher.executor_handle import launch, prepare_folder
from node.tasks.state.result import TaskResult
from node.tasks.state.task import REQUESTED, WORKED, Key, Task, folder_name
from tests.support.fakes.machines import Fleet

SPEC = TaskSpec(1, (b"true",), "", None, None, 60)


def task(number: int, state: str, ended_ms: int | None) -> Task:
    key = Key(WORKED, NodeId(b"q" * 16), TaskId(number.to_bytes(2, "big") * 8), 1)
    return Task(key, NodeId(b"w" * 16), SPEC, state, 1, ended_ms=ended_ms, hops=(Hop(STATES.index(state), 1),))


async def test_old_tasks_are_deleted_and_young_and_unfinished_ones_kept(tmp_path: Path):
    mini = Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", keep_d=7))
    async with mini.up() as works:
        context = works.context
        now_ms = context.now_ms()
        old, young, live = (
            task(1, "done", now_ms - 8 * DAY_MS),
            task(2, "done", now_ms - 6 * DAY_MS),
            task(3, "asking", None),
        )
        await context.store.put(old, young, live)
        for each in (old, young, live):
            (context.folder_of(each.key) / "log").mkdir(parents=True)
        await sweep_old(context)
        assert [context.store.get(each.key) is not None for each in (old, young, live)] == [False, True, True]
        assert [context.folder_of(each.key).exists() for each in (old, young, live)] == [False, True, True]


async def test_the_oldest_tasks_are_deleted_early_if_the_output_of_all_is_too_large(tmp_path: Path):
    mini = Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", keep_d=365, output_bytes_max=2 << 20))
    async with mini.up() as works:
        context = works.context
        now_ms, me = context.now_ms(), context.me

        def large(number: int, side: str = WORKED, requester: NodeId = me, **changes: object) -> Task:
            one = task(number, "done", now_ms - (20 - number) * DAY_MS)
            return dataclasses.replace(
                one, key=Key(side, requester, one.key.task, 1), **{"output_bytes": 1 << 30, **changes}
            )

        foreign, small, unfetched, only_copy = (
            large(1, requester=NodeId(b"q" * 16)),
            large(2, output_bytes=9),
            large(3, result_bytes=1),
            large(4, REQUESTED, result_bytes=1, result=TaskResult(40 * "a")),
        )
        staying = [
            foreign,
            small,
            unfetched,
            only_copy,
            large(5, state="asking", ended_ms=None),
            large(6, ended_ms=now_ms - 1),
        ]
        deletable = [
            large(7, REQUESTED, result_bytes=1, result=TaskResult()),
            large(8, result_bytes=1, fetched_ms=1),
            large(9),
        ]
        await context.store.put(*staying, *deletable)
        for each in (*staying, *deletable):
            (context.folder_of(each.key) / "log").mkdir(parents=True)
            (context.folder_of(each.key) / "log/0").write_bytes(b"x" * min(each.output_bytes, 2 << 20))
        for mebibytes, deleted in ((15, 0), (11, 2), (1, 3)):
            mini.settings = dataclasses.replace(mini.settings, budget_bytes=mebibytes << 20)
            await works.space.check()
            assert [each for each in (*staying, *deletable) if context.store.get(each.key) is None] == deletable[
                :deleted
            ]
            assert [each for each in (*staying, *deletable) if not context.folder_of(each.key).exists()] == deletable[
                :deleted
            ]


async def test_a_directory_with_a_running_executor_is_never_deleted(tmp_path: Path):
    """The lock of the task's executor decides, not its age and not the database."""
    mini = Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", keep_d=1))
    async with mini.up() as works:
        context = works.context
        known, unknown = task(1, "done", 1), task(2, "done", 1)
        await context.store.put(known)
        executors = []
        for each in (known, unknown):
            folder = context.folder_of(each.key)
            prepare_folder(folder)
            env = {"PATH": os.environ["PATH"], "HIVEMESH_TASK": each.text_id}
            executors.append(
                await launch(folder, JobSpec((b"sleep", b"300"), env, folder / "tree", 60, 0.2, 0.2, 1 << 24))
            )
        for _ in range(3):
            await sweep_old(context)
            await remove_orphans(context)
        for each, executor in zip((known, unknown), executors, strict=True):
            assert (context.folder_of(each.key) / "tree").is_dir()
            with trio.fail_after(20):
                while b"s" not in (await executor.wait_notification() or b"s"):
                    continue
                executor.cancel()
                while await executor.wait_notification() is not None:
                    continue
                await executor.reap()
            await executor.aclose()
        await sweep_old(context)
        await remove_orphans(context)
        assert not list(context.folder.iterdir())


async def test_orphaned_directories_are_deleted_at_the_start(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop = fleet.machine("laptop")
    mini = fleet.machine("mini", settings=RunSettings(runs="ask"))
    over, live = task(1, "done", 1 << 45), task(2, "asking", None)
    async with mini.up() as works:
        # The request of a machine outside the fleet would be cancelled at the start.
        live = dataclasses.replace(live, key=Key(WORKED, laptop.node, live.key.task, 1), worker=mini.node)
        await works.context.store.put(over, dataclasses.replace(live, until_ms=1 << 46, request=b"r" * 16))
    folder = mini.folder / "tasks"
    for name in (folder_name(over.key), folder_name(live.key), "n" * 16, "of-the-user"):
        for part in ("tree", "repo", "home", "log"):
            (folder / name / part).mkdir(parents=True)
    (folder / "a-file").touch()
    async with mini.up() as works:
        with trio.fail_after(60):
            while works.context.orphans:  # noqa: ASYNC110
                await trio.sleep(0.01)
        assert len(list(folder.iterdir())) == 4
        assert {path.name for path in (folder / folder_name(over.key)).iterdir()} == {"log"}
        assert {"tree", "repo", "home", "log"} <= {path.name for path in (folder / folder_name(live.key)).iterdir()}
        assert not (folder / ("n" * 16)).exists()
        assert (folder / "of-the-user/tree").exists()
        assert (folder / "a-file").exists()


async def test_caches_stay_within_their_limit_and_used_ones_are_kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """The cache that was unused for longest is deleted first, and caches that a task needs are kept."""
    # No second sweep of the caches beside that of the test.
    monkeypatch.setattr("node.tasks.service.run_sweeps", sweep_old)
    monkeypatch.setattr("node.tasks.service.SpaceKeeper.run", lambda _: trio.sleep_forever())  # noqa: ASYNC105
    mini = Fleet(tmp_path).machine("mini", settings=RunSettings(runs="mine", kept_bytes_max=250_000))
    async with mini.up() as works:
        context, now_s = works.context, time.time()
        live = dataclasses.replace(task(1, "asking", None), spec=TaskSpec(1, (b"true",), "live", None, "ab" * 20, 60))
        live = dataclasses.replace(live, key=dataclasses.replace(live.key, requester=mini.node))
        await context.store.put(live)
        used = context.mirror_of(live)
        assert used is not None
        owner = used.folder.parent
        ages = {
            used.folder: 90_000,
            owner / "old.git": 9_000,
            owner / "older.env": 9_500,
            owner / "new.env": 10,
            owner / "newer.git": 5,
            owner / "ancient.git": 86_400 * 31,
        }
        for folder, age_s in ages.items():
            (folder / "objects" / "pack").mkdir(parents=True)
            (folder / "objects" / "data").write_bytes(b"x" * 100_000)
            os.utime(folder, (now_s - age_s, now_s - age_s))
        (owner / "new.env" / "half-made" / "x").mkdir(parents=True)
        os.utime(owner / "new.env", (now_s - 10, now_s - 10))
        await tidy_caches(context)
        await works.space.check()
        assert [path.name for path in (owner / "new.env").iterdir()] == ["objects"]
        assert {path.name for path in owner.iterdir()} == {used.folder.name, "new.env", "newer.git"}


async def test_an_error_of_one_sweep_ends_neither_the_node_nor_the_other_sweeps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    swept = trio.Event()

    async def fail(context: object) -> None:
        raise PermissionError

    async def sweep(context: object) -> None:
        swept.set()

    monkeypatch.setattr("node.tasks.gc.sweep_old", fail)
    monkeypatch.setattr("node.tasks.gc.tidy_caches", sweep)
    with trio.fail_after(60):
        async with Fleet(tmp_path).machine("mini").up():
            await swept.wait()


async def test_the_directories_of_tasks_open_after_the_data_folder_was_copied_to_another_disk(tmp_path: Path):
    mini = Fleet(tmp_path).machine("mini")
    (mini.folder / "run").mkdir(parents=True)
    async with mini.up() as works:
        one = task(1, "done", works.context.now_ms())
        (folder := works.context.folder_of(one.key)).mkdir()
        await works.context.store.put(dataclasses.replace(one, inode=folder.stat().st_ino))

    async def opens_after_copying(original: Path) -> bool:
        shutil.copytree(shutil.move(original, tmp_path / f"old-{original.name}"), original)
        async with mini.up() as works:
            with works.context.opened(works.context.store.get(one.key)) as at:
                return at >= 0

    assert not await opens_after_copying(folder), "the task itself may have replaced its directory"
    assert await opens_after_copying(mini.folder)
