"""Collects the changes in a terminal's own tree while it runs, with the script and sandbox that collect
those of a run.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace

from mesh.base.crypto import digest
from mesh.base.errors import MeshError, OurFault, Refused
from node.base.config.task_environment import task_environment
from node.base.storage.disk_budget import LARGE_BYTES
from node.base.system.files import opened_folder
from node.base.system.open_at import open_file
from node.base.system.remove import remove_parts
from node.tasks.executor.job import JobSpec
from node.tasks.executor.limits import count_threads
from node.tasks.launcher.executor_handle import launch, prepare_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.result import HEAD_BYTES_MAX, ResultHeader, note_of, read_result_head_untrusted
from node.tasks.state.task import Task
from node.tasks.worker.collect_script import COLLECT_S_MAX
from node.tasks.worker.job import build_collect_step, kernel_limits

COLLECT_FOLDER = "collect"
"""Folder of the executor that collects, in the terminal's own."""


def version_of(head: ResultHeader) -> str:
    """Return a hash that is the same for the same changes; empty if there are none."""
    return (
        digest(head.tip.encode(), head.unmerged.encode(), person=b"hivemesh-changes")[:16].hex()
        if head.tip or head.unmerged
        else ""
    )


@asynccontextmanager
async def open_changes(context: TaskContext, task: Task) -> AsyncIterator[tuple[int, ResultHeader]]:
    """Collect the changes, and yield the open result with its header; one collection of a terminal runs at a time.

    Raises:
        Refused, OurFault, BadResult: They cannot be collected.

    If cancelled: the executor ends by itself.
    """
    assert task.spec.tree is not None
    own = context.folder_of(task.key)
    if context.free_bytes(own) < LARGE_BYTES:  # The executor would wait for space.
        hint = f"first delete a large file there, such as one in {own / 'tree'}"
        raise Refused(f"the disk of {context.directory.me.name} is full", reason="disk_full", hint=hint)
    async with context.locks.hold(replace(task.key, attempt=0)):
        await remove_parts(own, [COLLECT_FOLDER], task.inode)
        prepare_folder(own / COLLECT_FOLDER)
        executor = await launch(own / COLLECT_FOLDER, _job(context, task))
        async with aclosing(executor):
            while await executor.wait_notification() is not None:
                continue
        await executor.reap()
        try:
            with opened_folder(own / COLLECT_FOLDER) as at:
                result = open_file(at, "result")
        except OSError:
            raise OurFault("the changes in the terminal's tree could not be collected", hint="try again") from None
        try:
            yield result, read_result_head_untrusted(os.pread(result, HEAD_BYTES_MAX, 0), id_chars=len(task.spec.tree))
        finally:
            os.close(result)
            await remove_parts(own, [COLLECT_FOLDER], task.inode)


def _job(context: TaskContext, task: Task) -> JobSpec:
    folder, times = context.folder_of(task.key), context.times
    env = task_environment(
        context.environment,
        task=f"{task.text_id}-{COLLECT_FOLDER}",
        home=str(folder / "home"),
        temporary=str(folder / "tmp"),
        user=context.user,
    )
    # With a fixed date the same files give the same commit.
    dates = dict.fromkeys(("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"), f"{task.created_ms // 1000} +0000")
    step = build_collect_step(context, task, env | dates)
    memory_bytes_max = (
        context.settings.memory_bytes_max or os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") * 3 // 4
    )
    limits = kernel_limits(context.settings, memory_bytes_max, count_threads())
    return JobSpec(
        (b"true",), env, folder, COLLECT_S_MAX, times.term_s, 0, 0, limits=limits, after=step, after_s=COLLECT_S_MAX
    )


async def check_fetched(context: TaskContext, task: Task) -> bool:
    """Refuse to delete a terminal's own tree while it has changes that the machine which sent it has not fetched.

    Returns:
        Whether it has changes at all. That machine may have lost them since.
    """
    assert task.terminal is not None
    async with open_changes(context, task) as (_, head):
        if head.fault or head.left:
            hint = (
                f"save what you need from {context.folder_of(task.key) / 'tree'} on {context.directory.me.name}, "
                "then add --force"
            )
            raise Refused(
                f"the tree of {task.terminal.name} has work that cannot be fetched: {note_of(head)}",
                reason="uncommitted",
                hint=hint,
            )
        if version_of(head) not in ("", task.terminal.fetched):
            hint = (
                f"fetch them on the machine that opened it (hivemesh diff {task.text_id[:12]}), "
                "or save them for undo with --force"
            )
            raise Refused(
                f"the tree of {task.terminal.name} has changes that are stored nowhere else",
                reason="uncommitted",
                hint=hint,
            )
        return bool(version_of(head))


async def may_have_changes(context: TaskContext, task: Task) -> bool:
    """Return False only if a terminal's own tree is known to be as it was sent."""
    try:
        return await check_fetched(context, task)
    except (MeshError, OSError):
        return True
