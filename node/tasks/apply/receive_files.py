"""Receives files from a task's workspace into a private folder. All that the worker says is untrusted."""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.ports import KEPT_S_MAX
from mesh.base.printable import one_line
from node.base.git.tree_check import is_git_name
from node.base.messages.output import (
    FILES_MAX,
    OUTPUT_MESSAGES,
    DeletedOutput,
    FileChunk,
    FilesEnd,
    FileStart,
    WantFiles,
)
from node.base.peers.asking import ask, open_request
from node.base.peers.channels import Conversation, expected
from node.base.peers.purposes import PURPOSE_OUTPUT
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.tasks.state.artifact_patterns import matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

MESSAGE_S = KEPT_S_MAX + 120.0
"""Longest wait for the worker's next message, which may follow a gap."""
CONFIRM_S = 5.0
"""Longest time for which a confirmation delays ``apply``."""


@dataclass(slots=True)
class Received:
    """Files that are ready to be written to a work tree.

    Attributes:
        files: Their private copies, by path in the tree.
        newer: Those that were written after the task's end.
        older: Those that were written before its start, with that time in ms by this machine's clock.
        left_out: Number of matches that the worker cannot send, such as links.
        deleted: The task's files that the worker has deleted.
        patterns: Those for which the worker was asked.
    """

    files: dict[bytes, Path] = field(default_factory=dict)
    newer: list[bytes] = field(default_factory=list)
    older: dict[bytes, int] = field(default_factory=dict)
    left_out: int = 0
    deleted: DeletedOutput | None = None
    patterns: tuple[bytes, ...] = ()


def check_path(path: bytes, matches: Callable[[str], bool]) -> None:
    """Raise PeerFault unless a path was asked for, and stays in the tree and out of every ``.git``."""
    is_plain = not any(part in (b"", b".", b"..") or b"\0" in part or is_git_name(part) for part in path.split(b"/"))
    if not (is_plain and matches(os.fsdecode(path))):
        raise PeerFault("the worker sent a file that was not asked for; nothing was changed")


async def receive_files(context: TaskContext, task: Task, patterns: Sequence[str], folder: Path) -> Received:
    """Fetch the files that match patterns from the top of the tree.

    Raises:
        Unreachable, PeerFault, OSError: The worker or the disk failed.
        Refused: The worker is too old or cannot send them, or the disk is too full.
    """
    worker = context.directory.member(task.worker)
    if worker is None:
        raise Unreachable("the machine that ran the task has left the fleet")
    request = WantFiles(
        task.key.task, task.key.attempt, tuple(map(os.fsencode, patterns)), while_running=not task.final
    )
    received, matches, total_bytes = Received(patterns=request.patterns), matcher(patterns), 0
    async with open_request(
        context.channels, worker, PURPOSE_OUTPUT, OUTPUT_MESSAGES, request, wait_s=math.inf, bulk=True
    ) as conversation:
        conversation.channel.keep()
        while not isinstance(message := await _next(conversation, worker.name), FilesEnd):
            start = expected(FileStart, message)
            check_path(start.path, matches)
            if start.path in received.files or len(received.files) >= FILES_MAX:
                raise PeerFault("the worker sent too many files; nothing was changed")
            total_bytes += start.size_bytes
            # Each file is written twice: here, and in the work tree.
            if context.free_bytes(folder) < start.size_bytes + total_bytes + DISK_FREE_BYTES_MIN:
                hint = "free twice their size, or name fewer files"
                raise Refused("the disk is too full for these files", reason="disk_full", hint=hint)
            copy = received.files[start.path] = folder / str(len(received.files))
            if start.age_ms:
                received.older[start.path] = context.now_ms() - start.age_ms
            await _receive_file(conversation, worker.name, start, copy)
            if start.is_newer:
                received.newer.append(start.path)
    received.left_out = message.left_out
    received.deleted = message.deleted
    return received


async def confirm_written(context: TaskContext, task: Task, received: Received) -> None:
    """Tell the worker that a detached run's files are on this disk, so that it need not save them before the next run.

    A confirmation that does not arrive only costs the worker a copy.
    """
    if not (task.final and task.spec.place.is_detached and received.patterns) or received.left_out:
        return
    request = WantFiles(task.key.task, task.key.attempt, received.patterns, are_written=True)
    with trio.move_on_after(CONFIRM_S), suppress(MeshError):
        await ask(context.channels, task.worker, PURPOSE_OUTPUT, OUTPUT_MESSAGES, request, FilesEnd)


async def _receive_file(conversation: Conversation, worker: str, start: FileStart, copy: Path) -> None:
    left_bytes = start.size_bytes
    async with await trio.open_file(copy, "xb") as file:
        os.fchmod(file.fileno(), 0o700 if start.is_executable else 0o600)
        while left_bytes:
            data = expected(FileChunk, await _next(conversation, worker)).data
            if (left_bytes := left_bytes - len(data)) < 0:
                raise PeerFault("the worker sent more than it announced; nothing was changed")
            await file.write(data)


async def _next(conversation: Conversation, worker: str) -> object:
    with trio.fail_after(MESSAGE_S):
        message = await conversation.receive(f"{worker} broke off; nothing was changed")
    if isinstance(message, FilesEnd) and message.fault:
        raise Refused(f"{worker} cannot send the files: {one_line(message.fault, 400)}", reason="no_result")
    return message
