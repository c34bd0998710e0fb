"""A command does not report success for work that did not run."""

from __future__ import annotations

import os
from dataclasses import replace

from node.base.operations.task_command import shard_prefix
from node.tasks.policy import TOO_LONG
from node.tasks.state.part_rows import part_id
from node.tasks.state.task import REQUESTED, Key, Task
from tests.support.fakes.desk import SPEC, Desk, call, open_desk, refused


async def done_part(desk: Desk, index: int) -> Task:
    key = Key(REQUESTED, desk.laptop.node, part_id(os.urandom, b"run1"), 1)
    spec = replace(SPEC, argv=tuple(map(os.fsencode, [*shard_prefix(index, 2), "make"])))
    await desk.context.store.put(task := Task(key, desk.mini.node, spec, "done", desk.context.now_ms()))
    return task


async def test_a_run_is_not_done_while_a_part_is_missing(tmp_path):
    async with open_desk(tmp_path) as desk:
        first = await done_part(desk, 1)
        with refused("incomplete"):
            await desk.handlers.wait(call("task.wait", task=first.text_id))
        await done_part(desk, 2)
        assert (await desk.handlers._wait_for_run(first)).state == "done"


async def test_a_detached_task_with_more_time_than_its_worker_grants_is_refused_at_once(tmp_path):
    async with open_desk(tmp_path) as desk:
        taken, too_long = await desk.add("running"), await desk.add("refused", reason=TOO_LONG)
        await desk.progress.report_approval(call("run"), taken.key, 5)
        with refused(TOO_LONG):
            await desk.progress.report_approval(call("run"), too_long.key, 5)
