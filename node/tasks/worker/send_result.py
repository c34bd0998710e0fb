"""Sends a task's result to its requester: after the last output and before the final report, starting at any byte."""

from __future__ import annotations

import dataclasses
import os
from contextlib import suppress

import trio

from mesh.base.names import TaskId
from mesh.base.ports import Channel
from node.base.messages.tasks import TASK_MESSAGES, OutputNeeded, TaskReport
from node.base.messages.transfer import RESULT_CHUNK_BYTES_MAX, ResultChunk, ResultTaken
from node.base.peers.channels import receive_message
from node.base.system.disk import Descriptor
from node.base.system.open_at import open_file
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.left_work import FETCHED


def result_bytes(context: TaskContext, task: Task) -> int:
    """Return the size of the result that an executor collected; 0 if there is none."""
    with suppress(OSError), context.opened(task) as at, Descriptor(open_file(at, "result")) as result:
        return os.fstat(result).st_size
    return 0


async def send_result(context: TaskContext, channel: Channel, at: int, offset: int, report: TaskReport) -> None:
    """Send the result of a finished task, then its final report, and record when the requester has stored all of it.

    Args:
        context: Shared dependencies of the task code.
        channel: Channel to the requester.
        at: Descriptor of the task's folder, or -1.
        offset: Bytes that the requester already has.
        report: The final report; it is changed to state that the result is gone, if that is so.

    If cancelled: the requester asks again from its last offset.
    """
    if not report.result_bytes:
        await channel.send(TASK_MESSAGES.encode(report))
        return
    if not await _send_file(channel, at, offset, report.result_bytes):
        report = dataclasses.replace(
            report,
            result_bytes=0,
            detail=report.detail or "the result of this task is no longer on the machine that ran it",
        )
    await channel.send(TASK_MESSAGES.encode(report))
    reply = await receive_message(channel)
    while isinstance(reply, OutputNeeded):
        reply = await receive_message(channel)
    if isinstance(reply, ResultTaken):
        await context.store.mark_fetched(
            Key(WORKED, channel.peer, TaskId(report.task), report.attempt), context.now_ms()
        )
        with suppress(OSError):
            os.close(open_file(at, FETCHED, os.O_WRONLY | os.O_CREAT))


async def _send_file(channel: Channel, at: int, offset: int, size: int) -> bool:
    """Send a result from an offset on, and return True if all of it was available."""
    try:
        result = open_file(at, "result")
    except OSError:
        return False
    with Descriptor(result):
        while offset < size:
            chunk = await trio.to_thread.run_sync(os.pread, result, min(RESULT_CHUNK_BYTES_MAX, size - offset), offset)
            if not chunk:
                return False
            await channel.send(TASK_MESSAGES.encode(ResultChunk(offset, chunk)))
            offset += len(chunk)

    return True
