"""Input files and report of a step: files in the task's directory on both sides, and their transfer.

The input files go to the worker before the tree, and the report comes back before the task's end is taken over.
The configuration of any task's agent travels like the input files.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress

import trio

from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.disk import sync_to_disk
from mesh.base.errors import OurFault, PeerFault, Unreachable
from mesh.base.ports import Channel
from node.base.agents.catalog import QUESTIONS
from node.base.messages.agent_config import CONFIG_BYTES_MAX
from node.base.messages.steps import (
    CHUNK_BYTES_MAX,
    FILES_BYTES_MAX,
    REPORT_BYTES_MAX,
    StepFileChunk,
    StepFiles,
    StepReport,
)
from node.base.messages.tasks import TASK_MESSAGES, TaskSpec, has_setup
from node.base.peers.channels import receive_message
from node.base.system.files import inner_place
from node.base.system.open_at import open_file, overwrite_file, read_file
from node.tasks.agent.config import CONFIG
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

FILES, REPORT = "parcel", "report"
"""Names of the two files in the task's directory."""
"""Names of the two files."""
CHUNK_WAIT_S = 60.0
"""Longest wait for the next part; after it the transfer is given up."""
_BYTES_MAX = {FILES: FILES_BYTES_MAX, REPORT: REPORT_BYTES_MAX, CONFIG: CONFIG_BYTES_MAX}
_NAME = re.compile(r"[^./\0][^/\0]*(/[^./\0][^/\0]*)?")


def is_file_name(name: str) -> bool:
    """Return whether a step may use a path in its home; the hidden ones and the questions belong to the agent and its
    gate.
    """
    return _NAME.fullmatch(name) is not None and name.partition("/")[0] != QUESTIONS


def is_valid_step(spec: TaskSpec) -> bool:
    """Return whether the terms of a received task, if it has any, fit the rest of it."""
    if (step := spec.step) is None:
        return True
    only_reads = spec.agent is not None and not has_setup(spec) and step.drops_changes
    return (
        spec.terminal is None
        and spec.tree is not None
        and (only_reads or not step.read_only)
        and all(map(is_file_name, step.letters))
    )


def read_files_untrusted(data: bytes) -> StepFiles:
    """Decode the input files; no bytes mean no files.

    Raises:
        Malformed: It is invalid.
    """
    sent = decode_untrusted(StepFiles, data, bytes_max=FILES_BYTES_MAX) if data else StepFiles()
    if not all(is_file_name(one.name) for one in sent.files):
        raise Malformed("the files of the step have an invalid name")
    return sent


def read_report_untrusted(data: bytes) -> StepReport:
    """Decode a report; an invalid one is empty."""
    with suppress(Malformed):
        return decode_untrusted(StepReport, data, bytes_max=REPORT_BYTES_MAX)
    return StepReport()


def load(context: TaskContext, task: Task, name: str) -> bytes:
    """Read the input files or the report of a task; empty if there is none."""
    with context.opened(task) as at:
        return read_file(at, name, _BYTES_MAX[name])


async def store(context: TaskContext, task: Task, name: str, data: bytes) -> None:
    """Write the input files or the report of a task durably.

    Raises:
        OSError: It cannot be written.
    """

    def write() -> None:
        with context.opened(task) as at, overwrite_file(at, name) as file:
            file.write(data)
            file.flush()
            sync_to_disk(file.fileno())
            sync_to_disk(at)

    if data:
        await trio.to_thread.run_sync(write)


async def send(channel: Channel, data: bytes) -> None:
    """Send the input files or the report, and mark their end."""
    for at in (*range(0, len(data), CHUNK_BYTES_MAX), len(data)):
        await channel.send(TASK_MESSAGES.encode(StepFileChunk(data[at : at + CHUNK_BYTES_MAX])))


async def receive(channel: Channel, name: str, first: StepFileChunk | None = None) -> bytes:
    """Receive the input files or the report, of which one part may have arrived.

    Raises:
        PeerFault: It is too large.
        Unreachable: The transfer stopped.
    """
    data, chunk = bytearray(), first or await _next_chunk(channel)
    while chunk.data:
        data += chunk.data
        if len(data) > _BYTES_MAX[name]:
            raise PeerFault(f"the {name} of the step is too large")
        chunk = await _next_chunk(channel)
    return bytes(data)


async def _next_chunk(channel: Channel) -> StepFileChunk:
    with trio.move_on_after(CHUNK_WAIT_S):
        if isinstance(message := await receive_message(channel), StepFileChunk):
            return message
    raise Unreachable("the other machine stopped sending the files of a step")


def unpack(context: TaskContext, task: Task) -> None:
    """Move a task's input files into its home, in which nothing has run yet.

    Raises:
        OurFault, OSError: They cannot be written.
    """
    try:
        files = read_files_untrusted(load(context, task, FILES)).files
    except Malformed as fault:
        raise OurFault("the files of the step were damaged on this machine") from fault
    with context.opened(task) as at:
        for one in files:
            with inner_place(at, f"home/{one.name}".encode(), make=True) as (inside, last):
                fd = open_file(inside, os.fsdecode(last), os.O_WRONLY | os.O_CREAT | os.O_EXCL)
            with os.fdopen(fd, "wb") as file:
                file.write(one.data)
    remove(context, task)


def remove(context: TaskContext, task: Task, name: str = FILES) -> None:
    """Delete the input files or the configuration of a task, if it has any."""
    with context.opened(task) as at, suppress(OSError):
        os.unlink(name, dir_fd=at)
