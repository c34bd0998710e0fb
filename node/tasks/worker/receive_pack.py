"""Receives a task's tree as a git pack: this machine lists the commits that it has, and the requester sends
the rest.

``git index-pack`` copies its input to a file. That file is held open while the task's folder is deleted, so an unbroken
transfer costs nothing more, and nothing is left after a crash. Its bytes pass all checks again when they are used.
"""

from __future__ import annotations

import logging
import math
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel
from node.base.git.command import Git, GitFailed, last_line
from node.base.git.join_files import join_files
from node.base.git.mirror import Mirror
from node.base.git.tree_check import refuse_clashes
from node.base.git.unpack import count_tree, is_case_sensitive, take_tree_untrusted
from node.base.messages.tasks import TASK_MESSAGES, TaskSpec, packed_commit
from node.base.messages.transfer import PACK_BYTES_MAX, PackChunk, PackEnd, WantPack
from node.base.peers.channels import receive_message
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.remove import remove_parts
from node.base.wakeup import Wakeup
from node.tasks.state.context import TaskContext
from node.tasks.state.pack_prefix import hash_prefix
from node.tasks.state.task import Task
from node.tasks.worker.collect_script import JOINED
from node.tasks.worker.git_state import store_git_state
from node.tasks.worker.siblings import EXTRA, check_siblings
from node.tasks.worker.tree_refs import create_tree_refs

PARTS_MAX = 4
"""Broken transfers that are kept; beyond that the oldest starts again."""
KEEP_S = 3600.0
"""Time for which a broken transfer is kept."""

Source = tuple[NodeId, str]
"""The requester, and the commit of its tree."""

CHUNK_WAIT_S = 60.0
"""Longest wait for the next part of a pack; after it the transfer is given up and the task does not start."""
_READ_BYTES = 1 << 20

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PartialPack:
    """The start of a pack in an open file, which its holder closes."""

    file: int
    size_bytes: int
    until_s: float


def open_partial(repo: Path) -> PartialPack | None:
    """Open the pack that git was receiving into a repository; None if there is none."""
    with suppress(OSError):
        for path in (repo / "objects" / "pack").iterdir():
            # Without the last byte, the requester always has a chunk to send.
            size_bytes = min(path.stat().st_size - 1, PACK_BYTES_MAX)
            if size_bytes > 0 and (path.name.startswith("tmp_pack_") or path.suffix == ".pack"):
                return PartialPack(os.open(path, os.O_RDONLY), size_bytes, trio.current_time() + KEEP_S)
    return None


class PartialPacks:
    """The partial packs of this worker."""

    def __init__(self) -> None:
        self._parts: dict[Source, PartialPack] = {}
        self._added = Wakeup()

    def take(self, source: Source) -> PartialPack | None:
        """Hand over a part."""
        return self._parts.pop(source, None)

    def put(self, source: Source, part: PartialPack) -> None:
        """Keep a part, in place of an earlier one."""
        self._drop(source)
        self._parts[source] = part
        if len(self._parts) > PARTS_MAX:
            self._drop(next(iter(self._parts)))
        self._added.set()

    async def run(self) -> None:
        """Drop parts when their time is over, and all when cancelled."""
        try:
            while True:
                with trio.move_on_at(min((part.until_s for part in self._parts.values()), default=math.inf)):
                    await self._added.wait()
                self._drop(*(source for source, part in self._parts.items() if part.until_s <= trio.current_time()))
        finally:
            self._drop(*self._parts)

    def _drop(self, *sources: Source) -> None:
        for part in filter(None, map(self.take, sources)):
            os.close(part.file)


@dataclass(frozen=True, slots=True)
class _Transfer:
    """A commit to receive into the ``repo`` of a folder: the tree, or the files of ``--with``."""

    commit: str
    folder: Path
    mirror: Mirror | None
    boundary: tuple[bytes, ...] = ()
    of_extra_files: bool = False
    kept_tree: Path | None = None


async def receive_tree(
    context: TaskContext, channel: Channel, task: Task, parts: PartialPacks, kept_tree: Path | None = None
) -> None:
    """Receive a task's tree: only new objects, or all of them if the ones stored here turn out to be damaged.

    Args:
        context: Shared dependencies of the task code.
        channel: Channel on which the offer arrived.
        task: A task with a tree and a prepared folder.
        parts: Has the start of the pack if an earlier transfer broke, and gets it if this one does.
        kept_tree: May have parts of its large files.

    Raises:
        Refused, BadTree: See :func:`node.base.git.unpack.take_tree_untrusted`.
        Unreachable: The transfer stopped.

    If cancelled: the task's folder holds a part; the mirror for later tasks is complete.
    """
    commit = packed_commit(task.spec)
    assert commit is not None, "only a tree arrives"
    folder, extra = context.folder_of(task.key), task.spec.extra_files
    if extra is not None and extra.commit:
        check_siblings(context.for_task(task.spec), task)
        # They come first, since the end of the tree tells the requester that the task may run.
        files = _Transfer(extra.commit, folder / EXTRA, context.extra_mirror_of(task), of_extra_files=True)
        await _resume(context, channel, task, files, parts)
    tree = _Transfer(commit, folder, context.mirror_of(task), task.spec.boundary, kept_tree=kept_tree)
    end = await _resume(context, channel, task, tree, parts)
    with suppress(OSError):
        create_tree_refs(folder / "repo", end, tree.commit)


async def _resume(
    context: TaskContext, channel: Channel, task: Task, transfer: _Transfer, parts: PartialPacks
) -> PackEnd:
    source = task.key.requester, transfer.commit
    kept = parts.take(source)
    try:
        return await _receive(context, channel, task, transfer, kept)
    except Unreachable:
        # On a cluster's network file system, an open file would keep its folder from being deleted.
        if not task.spec.cluster and (part := open_partial(transfer.folder / "repo")):
            parts.put(source, part)
        elif kept is not None:
            parts.put(source, kept)
            kept = None
        raise
    finally:
        if kept is not None:
            os.close(kept.file)


async def _receive(
    context: TaskContext, channel: Channel, task: Task, transfer: _Transfer, kept: PartialPack | None
) -> PackEnd:
    git, commit, folder, place = context.isolated_git, transfer.commit, transfer.folder, transfer.mirror
    if place is None and not task.spec.cluster:
        raise Refused("the requesting machine is no longer a member of this mesh", reason="not_a_member")

    async def take(chunks: _PackStream, mirror: Mirror | None) -> None:
        await take_tree_untrusted(git, folder, commit, chunks, mirror, transfer.boundary)
        if not transfer.of_extra_files:
            await store_git_state(git, folder, task.spec)
            await _join_pieces(git, folder, task.spec, transfer.kept_tree)

    async with (
        nullcontext()
        if place is None
        else context.mirrors.holding(place, context.trees_in_use, sha256=len(commit) == 64) as mirror
    ):
        known = await mirror.commits(git, commit) if mirror else ()
        chunks = await _ask(context, channel, task, transfer, known, kept)
        try:
            await take(chunks, mirror)
        except Refused as refused:
            if not known or mirror is None or refused.reason != "bad_tree":
                raise
            # The mirror itself may be damaged, so receive everything again without using it.
            _log.warning(
                "a tree could not be completed from the mirror %s, so all of it is received again: %s",
                mirror.folder,
                refused.message,
            )
            mirror.mark_damaged()
            async for _ in chunks:
                continue
            await remove_parts(folder, ("repo",))
            chunks = await _ask(context, channel, task, transfer, (), None)
            await take(chunks, None)
    return chunks.end


async def _join_pieces(git: Git, folder: Path, spec: TaskSpec, kept_tree: Path | None) -> None:
    """Make the tree of a task from its commit in pieces, if it has one, and check it like any received tree."""
    if not spec.pieces:
        return
    if await join_files(git, folder / "repo", spec.pieces, kept_tree) != spec.tree:
        raise Refused("the received pieces belong to another tree", reason="bad_tree")
    try:
        totals = await count_tree(git, folder / "repo", str(spec.tree))
    except GitFailed as failed:
        raise Refused(f"the joined tree cannot be read: {last_line(failed.text)}", reason="bad_tree") from failed
    refuse_clashes(totals, case_sensitive=is_case_sensitive(folder))
    with suppress(OSError):  # A disk without hard links.
        shutil.copytree(
            folder / "repo/objects",
            folder / "repo" / JOINED,
            copy_function=os.link,
            ignore=shutil.ignore_patterns("info", "pack"),
        )


async def _ask(
    context: TaskContext,
    channel: Channel,
    task: Task,
    transfer: _Transfer,
    known: tuple[bytes, ...],
    kept: PartialPack | None,
) -> _PackStream:
    # The requester waits to be asked for the tree, but not for these, so that round trip can be saved.
    if transfer.of_extra_files and known == (bytes.fromhex(transfer.commit),):
        return _PackStream(context, channel, None, is_over=True)
    want = WantPack(known, of_extra_files=transfer.of_extra_files)
    if kept is not None:
        want = replace(want, kept_bytes=kept.size_bytes, kept_hash=await hash_prefix(kept.file, kept.size_bytes))
    await channel.send(TASK_MESSAGES.encode(want))
    return _PackStream(context, channel, kept)


class _PackStream:
    """Chunks of a pack, as they arrive on a channel; the kept start comes first if the requester resumes.

    Attributes:
        end: Message after the last chunk.
    """

    def __init__(
        self, context: TaskContext, channel: Channel, kept: PartialPack | None, *, is_over: bool = False
    ) -> None:
        self._context = context
        self._channel = channel
        self._kept = kept
        self._after_kept = b""
        self._over = is_over
        self._came_bytes = 0
        self.end = PackEnd()

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self

    async def __anext__(self) -> bytes:
        data = await (self._read_kept() if self._after_kept else self._receive())
        self._came_bytes += len(data)
        if self._came_bytes > PACK_BYTES_MAX:
            raise Refused(f"the tree exceeds the limit of {PACK_BYTES_MAX >> 20} MiB for one transfer", reason="limit")
        # Several transfers may run at once, and each found enough space when it began.
        if self._context.free_bytes(self._context.folder) < DISK_FREE_BYTES_MIN:
            raise Refused(
                "the disk of the machine that runs the task is full; free some space there", reason="disk_full"
            )
        return data

    async def _read_kept(self) -> bytes:
        assert self._kept is not None
        size_bytes = min(_READ_BYTES, self._kept.size_bytes - self._came_bytes)
        data = await trio.to_thread.run_sync(os.pread, self._kept.file, size_bytes, self._came_bytes)
        if not data:
            data, self._after_kept = self._after_kept, b""
        return data

    async def _receive(self) -> bytes:
        if self._over:
            raise StopAsyncIteration
        with trio.move_on_after(CHUNK_WAIT_S):
            message = await receive_message(self._channel)
            if isinstance(message, PackChunk):
                if not message.resumes:
                    return message.data
                if self._kept is None or self._came_bytes:
                    raise PeerFault("the requesting machine left out a part of the tree that is not stored here")
                self._after_kept = message.data
                return await self._read_kept()
            self._over = True
            if isinstance(message, PackEnd):
                self.end = message
                raise StopAsyncIteration
            raise Unreachable("the requesting machine stopped sending the tree before its end")
        raise Unreachable(f"no part of the tree arrived for {CHUNK_WAIT_S:.0f} s")
