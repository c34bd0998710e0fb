"""Reads the stored output of a task that has ended."""

from __future__ import annotations

from contextlib import closing

import trio

from node.tasks.agent.monitor import AgentMonitor
from node.tasks.state.context import TaskContext
from node.tasks.state.output_reader import Frame, LogReader
from node.tasks.state.task import Task

SEARCHED_BYTES_MAX = 64 << 20
"""Bytes at the end of the output in which those of one stream are looked for."""


async def read_output(context: TaskContext, task: Task, bytes_max: int, stream: int = 0) -> str:
    """Return the end of one stream, or of both; if it is cut, from the start of a line, so that no secret loses the
    start by which it is known.
    """

    def read() -> str:
        data, start = bytearray(), max(0, task.output_bytes - (SEARCHED_BYTES_MAX if stream else bytes_max))
        is_cut = start > 0
        with context.opened(task) as at, closing(LogReader(at, start)) as reader:
            while pieces := reader.read():
                data += b"".join(
                    piece.data for piece in pieces if isinstance(piece, Frame) and stream in (0, piece.stream)
                )
                is_cut |= len(data) > bytes_max
                del data[:-bytes_max]
        return data[data.find(b"\n", 0, len(data) - 1) + 1 if is_cut else 0 :].decode("utf-8", "replace")

    return await trio.to_thread.run_sync(read) if task.output_bytes else ""


async def read_last_words(context: TaskContext, task: Task) -> str:
    """Return the whole final message of an agent."""
    assert task.spec.agent is not None, "only agents have last words"
    with context.opened(task) as at, closing(AgentMonitor(at, task.spec.agent.agent)) as monitor:
        return (await trio.to_thread.run_sync(monitor.read_all)).last_words or (
            task.agent.message if task.agent else ""
        )
