"""The disk budget takes logs, and nothing that is in use or waits for a person."""

from __future__ import annotations

import os
import time
from dataclasses import replace
from unittest.mock import patch

from node.base.messages.output import DeletedOutput, DeletionNotice, LeftPaths
from node.base.messages.steps import StepSpec
from node.base.storage import disk_budget
from node.base.storage.disk_budget import DAY_MS, FIXED, LARGE_BYTES, LOG, NEVER, ONLY_COPY, OVER_BUDGET, UNAPPLIED
from node.tasks.space.notices import _take
from node.tasks.state.result import TaskResult
from node.tasks.state.task import WORKED
from node.undo.output_copies import adopt
from node.undo.store import list_copies
from tests.support.fakes.desk import open_desk
from tests.support.fakes.trees import write


async def test_only_the_log_of_an_own_ended_task_counts_as_a_mere_log(tmp_path):
    async with open_desk(tmp_path) as desk:
        tasks = [
            (await desk.add(), LOG),
            (await desk.add(spec={"step": StepSpec("job")}), FIXED),
            (await desk.add(side=WORKED, requester=desk.bens), FIXED),
            (await desk.add(side=WORKED, requester=desk.mini, result_bytes=1), UNAPPLIED),
            (await desk.add(origin=b"/shop", result=TaskResult("a" * 40, files_changed=1, is_kept=True)), UNAPPLIED),
            (await desk.add(result=TaskResult(artifacts=1)), ONLY_COPY),
        ]
        worths = {item.id: item.worth for item in await desk.tasks.space.list_all()}
        assert [worths[task.text_id] for task, _ in tasks] == [worth for _, worth in tasks]


async def test_a_cache_stays_while_a_task_needs_it_or_if_it_was_used_since_the_plan(tmp_path):
    async with open_desk(tmp_path) as desk:
        spec = {"tree": "a" * 40, "project": "shop", "repository": bytes(16)}
        task = await desk.add("running", spec=spec, side=WORKED, requester=desk.mini)
        mirror, space = desk.context.mirror_of(task).folder, desk.tasks.space
        write(mirror, {"HEAD": "ref"})

        async def items() -> list[object]:
            return [item for item in await space.list_all() if item.key == str(mirror)]

        assert [item.worth for item in await items()] == [FIXED]
        await desk.context.store.put(replace(task, state="done"))
        planned = await items()
        os.utime(mirror, (1, 1))
        await space.delete(planned)
        assert mirror.exists()
        await space.delete(await items())
        assert not mirror.exists()


async def test_only_a_budget_that_was_set_deletes_saved_output(tmp_path, monkeypatch):
    monkeypatch.setattr(disk_budget, "DEFAULT_BYTES_MIN", 1)
    monkeypatch.setattr(disk_budget, "DISK_PARTS", NEVER)
    async with open_desk(tmp_path) as desk:
        store = str(desk.context.undo_dir)
        space = desk.tasks.space
        write(tmp_path / "left/files", {"model": "x" * LARGE_BYTES})
        files = {"model": (tmp_path / "left/files/model").lstat()}
        two_days_ago_ns = time.time_ns() - 2 * DAY_MS * 1_000_000
        with patch.object(time, "time_ns", return_value=two_days_ago_ns):
            adopt(store, str(tmp_path / "left"), files, path="/tree", what="a run", project="shop")

        await space.check()
        assert space.totals.budget_bytes == 1
        assert len(list_copies(store)) == 1

        desk.laptop.settings = replace(desk.laptop.settings, budget_bytes=1)
        await space.check()
        assert list_copies(store) == []


async def test_only_the_worker_of_a_task_can_say_that_its_output_is_deleted(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add()
        notice = DeletionNotice(task.key.task, 1, DeletedOutput(1, OVER_BUDGET, LeftPaths()), False)
        await _take(desk.context, desk.bens.node, notice)
        assert desk.stored(task).left is None
        await _take(desk.context, desk.mini.node, notice)
        assert desk.stored(task).left.deleted == notice.deleted
