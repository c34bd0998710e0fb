"""Git pack sender: sends a task's tree to its worker, leaving out the objects that the worker reported to have."""

from __future__ import annotations

import logging
import os
import tempfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import IO

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Channel
from mesh.base.recent import put_newest
from node.base.git.bare import add_alternate, read_alternates
from node.base.git.command import Git, GitFailed, feed_all
from node.base.git.compression import NO_COMPRESSION, has_mostly_incompressible
from node.base.git.edits import borrowing, list_edits, parent_of
from node.base.git.history import estimate_pack, fits
from node.base.git.parallel import run_both
from node.base.git.snapshot import explain
from node.base.messages.tasks import TASK_MESSAGES, packed_commit
from node.base.messages.transfer import PACK_BYTES_MAX, PACK_CHUNK_BYTES_MAX, PackChunk, WantPack
from node.tasks.state.context import TaskContext
from node.tasks.state.pack_prefix import hash_prefix
from node.tasks.state.ref_store import WAITING, RefStore, store_of
from node.tasks.state.task import Key, Task

EARLIER_MAX = 64
"""Number of sent trees remembered until the node restarts. Uncommitted files that are part of one are not sent again.
"""
RECENT_MAX = 3
"""Number of those trees that a pack builds on while HEAD stays the same; git reads the folders of each."""
DETACHED_MAX = 10_000
"""Number of waiting tasks whose trees are remembered to be in a store; for a further one, git looks again."""
_READ_BYTES = 16 * PACK_CHUNK_BYTES_MAX
_POLL_S = 0.02

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Pack:
    """A task's pack. It is kept for a broken transfer, since git may not write the same bytes twice."""

    file: IO[bytes]
    commit: str
    known: frozenset[bytes]
    written: trio.Event = field(default_factory=trio.Event)


class PackSender:
    """Sends trees and reports the progress of each transfer.

    Args:
        context: Shared dependencies of the task code.
    """

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._earlier: dict[bytes, Path] = {}
        self._packs: dict[Key, _Pack] = {}
        self._detached: dict[Key, None] = {}
        self._progress: dict[Key, tuple[int, int]] = {}

    def progress(self, key: Key) -> tuple[int, int] | None:
        """Return the sent and the total bytes of a tree that is being sent (total 0 until the pack is made); None if
        none is.
        """
        return self._progress.get(key)

    def release(self, key: Key) -> None:
        """Delete a task's pack, which need not be sent again."""
        if (pack := self._packs.pop(key, None)) is not None:
            pack.file.close()

    async def send(self, channel: Channel, task: Task, want: WantPack) -> None:
        """Send the new objects of a task's tree; the caller sends the end marker, and calls :meth:`release`.

        Args:
            channel: Channel on which the worker asked for the tree.
            task: Task with a tree.
            want: The worker's request.

        Raises:
            Refused: Objects are missing in the user's repository, or the tree is too large.
            Unreachable: The link was lost.
        """
        if want.of_extra_files:
            await self._send_extra_files(channel, task, want)
            return
        commit = packed_commit(task.spec)
        assert commit is not None, "only a tree is sent"
        sent = sent_tree(self._context, task)
        await self._send_commit(channel, task.key, want, sent, commit)
        put_newest(self._earlier, bytes.fromhex(commit), sent, EARLIER_MAX)

    async def _send_extra_files(self, channel: Channel, task: Task, want: WantPack) -> None:
        extra, mirror = task.spec.extra_files, self._context.extra_mirror_of(task)
        if extra is None or mirror is None or not mirror.has_tree(extra.commit):
            raise Refused("its files of --with are no longer stored here; submit the task again", reason="no_tree")
        try:
            await self._send_commit(channel, task.key, want, mirror.folder, extra.commit)
        except Refused as refused:
            if refused.reason not in ("incomplete", "git"):
                raise
            mirror.mark_damaged()
            raise Refused(
                "its stored files of --with are damaged; submit the task again", reason="no_tree"
            ) from refused

    async def _send_commit(self, channel: Channel, key: Key, want: WantPack, sent: Path, commit: str) -> None:
        known = want.known
        if bytes.fromhex(commit) in known:
            return
        git = self._context.isolated_git
        earlier = {one: path for one, path in self._earlier.items() if one in known and path.exists()}

        async def write(pack: _Pack) -> None:
            if not pack.written.is_set():
                await write_pack(git, sent, commit, pack.file.fileno(), known, earlier)
                pack.written.set()

        pack = self._packs.get(key)
        if pack is None or pack.commit != commit or not pack.written.is_set() or not pack.known.issubset(known):
            self.release(key)
            file = tempfile.TemporaryFile(dir=sent)  # noqa: SIM115 - closed by release
            pack = self._packs[key] = _Pack(file, commit, frozenset(known))
        self._progress[key] = 0, 0
        try:
            await run_both(partial(write, pack), partial(self._forward, channel, key, pack, want))
        finally:
            del self._progress[key]

    async def _forward(self, channel: Channel, key: Key, source: _Pack, want: WantPack) -> None:
        """Send a pack while git writes it, so that the worker checks its start meanwhile."""
        pack, written = source.file.fileno(), source.written
        sent_bytes = skipped_bytes = await _resumable_bytes(source, want)
        while (size := os.fstat(pack).st_size) > sent_bytes or not written.is_set():
            self._progress[key] = sent_bytes, size if written.is_set() else 0
            if size == sent_bytes:
                with trio.move_on_after(_POLL_S):
                    await written.wait()
                continue
            if (task := self._context.store.get(key)) and task.final:
                raise Refused("the task has ended", reason="cancelled")
            piece = await trio.to_thread.run_sync(os.pread, pack, _READ_BYTES, sent_bytes)
            for at in range(0, len(piece), PACK_CHUNK_BYTES_MAX):
                chunk = PackChunk(piece[at : at + PACK_CHUNK_BYTES_MAX], resumes=0 < skipped_bytes == sent_bytes + at)
                await channel.send(TASK_MESSAGES.encode(chunk))
            sent_bytes += len(piece)

    async def detach_tree(self, task: Task) -> None:
        """Keep every object of a waiting task's tree, since the user's repository may change or disappear meanwhile."""
        commit = packed_commit(task.spec)
        if commit is None or task.key in self._detached:
            return
        try:
            await keep_snapshot(self._context, sent_tree(self._context, task), commit)
        except (MeshError, OSError) as fault:
            _log.warning("the tree of task %s still depends on the user's repository: %s", task.text_id, fault)
        else:
            put_newest(self._detached, task.key, None, DETACHED_MAX)


async def _resumable_bytes(pack: _Pack, want: WantPack) -> int:
    """Return the size of the part that the worker has kept, if this pack begins with it; else 0."""
    if not want.kept_bytes:
        return 0
    file = pack.file.fileno()
    while os.fstat(file).st_size <= want.kept_bytes:
        if pack.written.is_set():
            return 0
        await trio.sleep(_POLL_S)
    return want.kept_bytes if await hash_prefix(file, want.kept_bytes) == want.kept_hash else 0


def sent_tree(context: TaskContext, task: Task) -> Path:
    """Return the path of the repository with a task's snapshot.

    Raises:
        Refused: It is gone, or the task's directory was replaced.
    """
    with context.opened(task) as at:
        sent = context.folder_of(task.key) / "sent"
        if at < 0 or not sent.is_dir() or sent.is_symlink():
            raise Refused(
                "the tree of that task is no longer stored on this machine; submit the task again", reason="no_tree"
            )
        return sent


async def write_pack(
    git: Git, sent: Path, commit: str, pack: int, known: Iterable[bytes] = (), earlier: Mapping[bytes, Path] = {}
) -> None:
    """Write a pack with everything that a commit reaches and the receiver does not have.

    Args:
        git: Runs git without anybody's configuration.
        sent: Repository made by :func:`node.base.git.snapshot.take_snapshot`.
        commit: Commit of the snapshot.
        pack: Descriptor of an empty file.
        known: Commits that the receiver has; unknown ones are ignored.
        earlier: Those of them that are earlier snapshots, each with its repository; the oldest first.

    Raises:
        Refused: Objects are missing, or the pack is larger than PACK_BYTES_MAX.
    """
    recent = _recent_on_same_parent(sent, commit, earlier)
    repos = [earlier[one] for one in recent or earlier]
    env = borrowing(sent, repos)
    config = {}
    # Git has one level for the whole pack. With such a snapshot there, only this one's own objects are sent.
    if len(recent) > 0 and await trio.to_thread.run_sync(has_mostly_incompressible, sent):
        config = NO_COMPRESSION
    try:
        common = recent or await _find_common(git, sent, env, known)
        try:
            if recent and (edits := await list_edits(git, sent, commit, repos, recent[0].hex(), env)):
                await _pack_objects(git, sent, env, [], edits, pack, config)
            else:
                await _pack(git, sent, env, commit, common, pack, config, may_be_large=not recent)
        except GitFailed:
            # If one of those commits is incomplete here, git fails before it writes.
            if not common or os.fstat(pack).st_size:
                raise
            await _pack(git, sent, env, commit, [], pack, {}, may_be_large=True)
    except GitFailed as failed:
        refused = explain(failed)
        if refused.reason == "incomplete":  # A task's record keeps the message without the hint.
            message = f"{refused.message}; fetch them, or if only old commits need them, add --history none"
            refused = Refused(message, reason=refused.reason, hint=refused.hint)
        raise refused from failed


def _recent_on_same_parent(sent: Path, commit: str, earlier: Mapping[bytes, Path]) -> list[bytes]:
    """Return the last few snapshots if one of them brought the receiver all of a commit's history, else none."""
    parent, recent = parent_of(sent, commit), list(earlier)[::-1][:RECENT_MAX]
    has_history = parent is not None and any(parent in (one, parent_of(earlier[one], one.hex())) for one in recent)
    return recent if has_history else []


async def _find_common(git: Git, sent: Path, env: dict[str, str], known: Iterable[bytes]) -> list[bytes]:
    """List those of the receiver's commits that are here too."""
    if not (feed := "".join(f"{one.hex()}\n" for one in known).encode()):
        return []
    found = await git.run(["cat-file", "--buffer", "--batch-check"], cwd=sent, env=env, feed=feed)
    return [bytes.fromhex(line.split(" ")[0]) for line in found.decode().splitlines() if " commit " in line]


async def _pack(
    git: Git,
    sent: Path,
    env: dict[str, str],
    commit: str,
    common: list[bytes],
    pack: int,
    config: dict[str, str],
    *,
    may_be_large: bool,
) -> None:
    options = ["--revs"]
    if common:
        # With --shallow the files of every given commit count as known, even if the new one does not descend from it.
        options += ["--thin", "--shallow", "--no-sparse", "--no-use-bitmap-index"]
    revisions = [commit, *(f"^{one.hex()}" for one in common)]
    if may_be_large:
        _check_size(await estimate_pack(git, sent, revisions, env))
    await _pack_objects(git, sent, env, options, "".join(f"{one}\n" for one in revisions).encode(), pack, config)


async def _pack_objects(
    git: Git, sent: Path, env: dict[str, str], options: list[str], feed: bytes, pack: int, config: dict[str, str]
) -> None:
    args = ["pack-objects", "--stdout", "--delta-base-offset", "-q", *options]
    async with git.open(args, cwd=sent, env=env, config=config, stdout=pack) as process:
        await feed_all(process, feed)
    _check_size(os.fstat(pack).st_size)


def _check_size(pack_bytes: int) -> None:
    if not fits(pack_bytes):
        raise Refused(
            f"the files and commits to send take about {pack_bytes >> 20} MiB, and the limit is "
            f"{PACK_BYTES_MAX >> 20} MiB; keep large files out of git, or give run or delegate --history none "
            "(only the files) or --no-tree (nothing)",
            reason="limit",
        )


async def keep_snapshot(context: TaskContext, sent: Path, commit: str) -> None:
    """Let a snapshot also read from its clone's store, and give that every object that the snapshot reaches.

    Args:
        context: Shared dependencies of the task code.
        sent: Repository in a task's folder, made by :func:`node.base.git.snapshot.take_snapshot`.
        commit: Commit of the snapshot.

    Raises:
        Refused: Objects are missing, or the pack would be larger than PACK_BYTES_MAX.
        OurFault: The store cannot be written.
    """
    if not (sent / "objects" / "info" / "alternates").exists():
        return
    lenders = read_alternates(sent / "objects")
    clone = lenders[0].parent
    store = RefStore(context, clone, store_of(clone, context.folder.parent))
    try:
        _check_size(await estimate_pack(context.isolated_git, sent, [commit]))
        await context.isolated_git.run(["rev-list", "--objects", "--quiet", commit], git_dir=sent)
    except GitFailed as failed:
        raise explain(failed) from failed
    await store.change([f"update {WAITING}{sent.parent.name} {commit}"], sent)
    if store.git_dir / "objects" not in lenders:
        add_alternate(sent, store.git_dir / "objects")
