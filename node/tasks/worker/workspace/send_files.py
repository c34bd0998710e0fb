"""Sends a task's artifacts, or files from its workspace, to its requester."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import groupby, islice
from pathlib import Path
from typing import IO

from trio.to_thread import run_sync

from mesh.base.errors import PeerFault, Refused
from mesh.base.known_secrets import is_secret_name
from mesh.base.names import TaskId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming
from mesh.base.printable import escaped_exactly, truncate
from node.base.git.tree_check import is_git_name
from node.base.messages.output import (
    CHUNK_BYTES_MAX,
    FILES_MAX,
    NAME_BYTES_MAX,
    OUTPUT_MESSAGES,
    PATH_BYTES_MAX,
    PIECES_MAX,
    ArchiveChunk,
    DeletedOutput,
    FileChunk,
    FileMissing,
    FilesEnd,
    FileStart,
    HavePieces,
    KnownPiece,
    WantFiles,
)
from node.base.peers.channels import Conversation, expected
from node.base.pieces import LARGE_FILE_BYTES, cut, piece_id
from node.base.system.files import inner_place, opened_folder
from node.base.system.open_at import open_file
from node.tasks.state.artifact_archive import SMALL_FILE_BYTES, encode_entry
from node.tasks.state.artifact_folder import ARTIFACTS, list_archived, read_missing
from node.tasks.state.artifact_links import find_stray_links
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import deleted_words
from node.tasks.state.missing_artifacts import ALL, Missing
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.place import is_persons_command
from node.tasks.worker.uncollected import is_kept, tracked_files
from node.tasks.worker.workspace.discard import place_of
from node.tasks.worker.workspace.lifecycle import Workspaces
from node.tasks.worker.workspace.output import find_matches, list_files, read_link, read_small_files
from node.tasks.worker.workspace.stable_folder import workspace_name
from node.tasks.worker.workspace.state import sent_paths
from node.tasks.worker.workspace.unfetched import note_fetched
from node.tasks.worker.workspace_parts import CHANGED, IGNORED_FILES, WORKSPACE
from node.undo.output_copies import read_manifest
from node.undo.store import list_copies, read_copy

_BATCH = 32
"""Messages for which a thread reads at a time."""
_TICK_MS = 10
"""The times of files lag the clock by up to this."""

Found = dict[bytes, tuple[int, os.stat_result, bool]]
"""By path: the open tree that has a file, the file's state, and whether a later task wrote its content."""


@dataclass(frozen=True, slots=True)
class FileSender:
    """Answers requests for the files that a task left."""

    context: TaskContext
    workspaces: Workspaces

    async def serve(self, incoming: Incoming) -> None:
        """Send the matching files to the machine that requested the task."""
        message = OUTPUT_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        request, conversation = expected(WantFiles, message), Conversation(incoming.channel, OUTPUT_MESSAGES)
        try:
            end = await self._send_all(conversation, request)
        except Refused as refused:
            end = FilesEnd(truncate(refused.message, 400))
        except OSError as error:
            end = FilesEnd(f"its files cannot be read: {error.strerror}")
        except ValueError:
            end = FilesEnd("a pattern is invalid")
        await conversation.send(end)

    async def _send_all(self, conversation: Conversation, request: WantFiles) -> FilesEnd:
        """Send the files, and return the last reply."""
        context = self.context
        task = context.store.get(Key(WORKED, conversation.channel.peer, TaskId(request.task), request.attempt))
        patterns = list(map(os.fsdecode, request.patterns))
        if task is not None and request.of_result:
            return await self._send_artifacts(conversation, task, patterns)
        if not context.is_mine(conversation.channel.peer):
            raise Refused("files of a workspace are only for machines of the same owner", reason="no_result")
        name = workspace_name(context.folder_of(task.key)) if task else ""
        is_running = task and request.while_running and task.state == "running" and is_persons_command(context, task)
        has_files = task and (name or task.spec.agent or task.left or is_kept(context.folder_of(task.key)))
        if task is None or not (is_running or (task.final and has_files)):
            raise Refused(
                "it knows no workspace of that task; see hivemesh undo there, or task list --unclaimed",
                reason="no_result",
            )
        await self.workspaces.wait_at_rest(name)
        with ExitStack() as stack:
            found = await run_sync(self._find, stack, task, name, patterns)
            if request.are_written:
                if name:
                    await run_sync(note_fetched, place_of(context, name), task.text_id, list(map(os.fsdecode, found)))
                return FilesEnd()
            if len(found) > FILES_MAX:
                raise Refused(f"more than {FILES_MAX} files match; name fewer", reason="too_large")
            deleted = task.left.deleted if task.left else None
            if deleted and name:
                _refuse_later_versions(deleted, found)
            missing = await run_sync(self._find_withheld, task, name, patterns, found)
            sent = {path: file for path, file in found.items() if os.fsdecode(path) not in missing}
            await _send_found(conversation, task, sent)
            await _send_missing(conversation, missing)
            return FilesEnd(deleted=deleted)

    async def _send_artifacts(self, conversation: Conversation, task: Task, patterns: list[str]) -> FilesEnd:
        """Send the matching copies, and name all that are missing."""
        folder, matches = self.context.folder_of(task.key), matcher(patterns)
        missing = await run_sync(read_missing, folder)
        archived = await run_sync(dict, list_archived(folder))
        listed = await run_sync(
            list_files, folder / ARTIFACTS, lambda path, name: False, set(map(os.fsdecode, archived))
        )
        if archived or listed:
            entries = (
                encode_entry(path, file.read(), file.is_executable)
                for path, file in archived.items()
                if matches(os.fsdecode(path))
            )
            await _send_archive(conversation, entries)
            with opened_folder(folder / ARTIFACTS) as top:
                found = {os.fsencode(path): (top, listed[path], False) for path in filter(matches, listed)}
                await _send_found(conversation, task, found)
        elif not (missing or (folder / ARTIFACTS).exists()):
            missing = {ALL: "gone"}
        await _send_missing(conversation, missing)
        return FilesEnd()

    def _find_withheld(self, task: Task, name: str, patterns: list[str], found: Found) -> Missing:
        """Return the matches in a workspace that must not or cannot be sent."""
        # Without mounts of its own, a sandbox could make a hard link to a file that it may not read.
        trusts_links = task.spec.access.as_me or not self.context.probe.found.is_seatbelt
        shared = set() if trusts_links else self._shared_in_copies(task, name)
        missing, links, files = {}, {}, set()
        for raw, (top, listed, _) in found.items():
            path = os.fsdecode(raw)
            if (task.spec.agent or not name) and is_secret_name(os.path.basename(path)):
                missing[path] = "secret"
            elif any(map(is_git_name, raw.split(b"/"))):
                missing[path] = "git"
            elif len(raw) > PATH_BYTES_MAX:
                missing[path] = "long_name"
            elif stat.S_ISLNK(listed.st_mode):
                links[path] = read_link(top, path)
            elif not stat.S_ISREG(listed.st_mode):
                missing[path] = "unreadable" if stat.S_ISDIR(listed.st_mode) else "special"
            elif trusts_links or listed.st_nlink == 1 or listed.st_ino in shared:
                files.add(path)
            else:
                missing[path] = "hard_link"
        return missing | dict.fromkeys(find_stray_links(links, files, matcher(patterns)), "link")

    def _shared_in_copies(self, task: Task, name: str) -> set[int]:
        """Return the inodes in the copies of a task's files whose other links, if any, were made by the store."""
        inodes = set()
        for tree, _ in self.trees(task, name):
            if tree.is_relative_to(self.context.undo_dir):
                states = find_states(tree, read_manifest(read_copy(str(tree.parent))).get("sizes", ()))
                inodes |= {state.st_ino for state in states.values()}
        return inodes

    def _find(self, stack: ExitStack, task: Task, name: str, patterns: list[str]) -> Found:
        """Find the matches. Of several versions, the one nearest to the task counts."""
        found: Found = {}
        # Artifacts that could not be copied come as they would have with the result.
        whole = from_top(task.spec.artifacts, task.spec.folder) if is_kept(self.context.folder_of(task.key)) else ()
        for tree, sent in self.trees(task, name):
            matches = find_matches(tree, patterns, sent.union(self.context.settings.carry), whole)
            if new := [path for path in matches if os.fsencode(path) not in found]:
                top = stack.enter_context(opened_folder(tree))  # The next task may rename it.
                # A later task may have written the same content again.
                is_copy = tree.is_relative_to(self.context.undo_dir)
                written = read_manifest(read_copy(str(tree.parent))).get("written", {}) if is_copy else {}
                for path in new:
                    found[os.fsencode(path)] = top, matches[path], is_later(matches[path], task, written.get(path, 0))
        return found

    def trees(self, task: Task, name: str) -> list[tuple[Path, set[str]]]:
        """List the places that may have a task's files, the oldest first, each with the paths to leave out."""
        context = self.context
        own, place, in_use = context.folder_of(task.key), place_of(context, name), context.folder / name
        if not task.final and name:
            return [(own / "tree", sent_paths(own / WORKSPACE))]
        if not name and (is_kept(own) or not task.final) and context.is_mine(task.key.requester):
            return [(own / "tree", set(tracked_files(own, task)))]
        if not name:
            path = str(own.parent.resolve() / own.name / IGNORED_FILES)
            return [
                (Path(one.folder, "files"), set()) for one in list_copies(str(context.undo_dir)) if one.path == path
            ]
        if is_kept(own):
            return [(own / "tree", sent_paths(own / WORKSPACE))]
        trees, started_ms = [], task.started_ms or task.ended_ms or 0
        for copy in reversed(list_copies(str(context.undo_dir))):
            if copy.path == str(place / "tree") and copy.at_ms >= started_ms:
                carried = read_manifest(copy).get("carried", {})
                trees.append((Path(copy.folder, "files"), {name for name in carried if carried[name] < started_ms}))
        trees += [(place / CHANGED, set()), (in_use / WORKSPACE / CHANGED, set())]
        return [*trees, (place / "tree", sent_paths(place)), (in_use / "tree", sent_paths(in_use / WORKSPACE))]


async def _send_missing(conversation: Conversation, missing: Missing) -> None:
    await conversation.send(*(FileMissing(os.fsencode(path)[:NAME_BYTES_MAX], why) for path, why in missing.items()))


def _refuse_later_versions(deleted: DeletedOutput, files: Found) -> None:
    """Refuse to send a later task's file in place of one that was deleted."""
    named = {file.path for file in deleted.paths.largest}
    for path, (_, _, is_newer) in files.items():
        if path in named or (is_newer and deleted.paths.more):
            name = escaped_exactly(os.fsdecode(path))[-60:]
            advice = f"the {name} that is there is a later task's; apply that task, or name other files"
            raise Refused(f"this task's {deleted_words(deleted)}; {advice}", reason="no_result")


def is_later(file: os.stat_result, task: Task, written_ms: int = 0) -> bool:
    """Check whether a file was written after a task's end, and so by another task."""
    return task.final and (written_ms or file.st_mtime_ns // 1_000_000) > (task.ended_ms or 0)


def _age_if_older_ms(file: os.stat_result, task: Task) -> int:
    """Return the age of a file from before a task; else 0."""
    started_ms = (task.started_ms or task.ended_ms or 0) - _TICK_MS
    written_ms = file.st_mtime_ns // 1_000_000
    # A file that the task unpacked or copied may have kept an old time.
    is_placed = started_ms <= file.st_ctime_ns // 1_000_000 <= (task.ended_ms or 0)
    return 0 if written_ms >= started_ms or is_placed else max(1, time.time_ns() // 1_000_000 - written_ms)


async def _send_found(conversation: Conversation, task: Task, found: Found) -> None:
    """Send the small files in the archive, and then each other file and link."""
    small: Found = {}
    others: Found = {}
    for path, (top, listed, is_newer) in sorted(found.items()):
        is_small = stat.S_ISREG(listed.st_mode) and listed.st_size < SMALL_FILE_BYTES
        (small if is_small else others)[path] = top, listed, is_newer
    if small:
        await _send_archive(conversation, _read_entries(small, task))
    for path, (top, listed, is_newer) in others.items():
        await _send_file(conversation, top, path, listed, task, is_newer)


def _read_entries(found: Found, task: Task) -> Iterator[bytes]:
    for top, paths in groupby(found, lambda path: found[path][0]):
        for path, file in read_small_files(top, paths):
            _, listed, is_newer = found[path]
            if file is None:
                name = escaped_exactly(os.fsdecode(path))
                raise Refused(f"{name} cannot be read, or a task is writing it", reason="moved")
            was_written = file.state.st_mtime_ns != listed.st_mtime_ns
            if not os.path.samestat(listed, file.state) or (task.final and was_written):
                raise _changed(path)
            is_program = bool(listed.st_mode & stat.S_IXUSR)
            yield encode_entry(path, file.content, is_program, is_newer, _age_if_older_ms(listed, task))


async def _send_archive(conversation: Conversation, entries: Iterator[bytes]) -> None:
    def read_batch() -> bytes:
        batch = bytearray()
        while len(batch) < _BATCH * CHUNK_BYTES_MAX and (entry := next(entries, b"")):
            batch += entry
        return bytes(batch)

    while batch := await run_sync(read_batch):
        await conversation.send_bytes(ArchiveChunk, batch, CHUNK_BYTES_MAX)


def _changed(path: bytes) -> Refused:
    return Refused(f"a task is writing {escaped_exactly(os.fsdecode(path))}; try again after it", reason="moved")


async def _send_file(
    conversation: Conversation, top: int, path: bytes, listed: os.stat_result, task: Task, is_newer: bool
) -> None:
    if stat.S_ISLNK(listed.st_mode):
        target = os.fsencode(read_link(top, os.fsdecode(path)))
        await conversation.send(FileStart(path, 0, False, is_newer, _age_if_older_ms(listed, task), target))
        return
    changed = _changed(path)
    with inner_place(top, path) as (at, name), os.fdopen(open_file(at, os.fsdecode(name)), "rb") as file:
        if not os.path.samestat(listed, os.fstat(file.fileno())):
            raise changed
        is_program = bool(listed.st_mode & stat.S_IXUSR)
        await conversation.send(FileStart(path, listed.st_size, is_program, is_newer, _age_if_older_ms(listed, task)))
        known = await _receive_known(conversation) if listed.st_size >= LARGE_FILE_BYTES else set()
        messages = _read_messages(file, listed.st_size, known, changed)
        while batch := await run_sync(list, islice(messages, _BATCH)):
            await conversation.send(*batch)
        if task.final and os.fstat(file.fileno()).st_mtime_ns != listed.st_mtime_ns:
            raise changed


async def _receive_known(conversation: Conversation) -> set[bytes]:
    known: list[bytes] = []
    while ids := (await conversation.expect(HavePieces)).ids:
        known += ids
        if len(known) > PIECES_MAX:
            raise PeerFault("the requester named too many pieces")
    return set(known)


def _read_messages(
    file: IO[bytes], left_bytes: int, known: set[bytes], changed: Refused
) -> Iterator[FileChunk | KnownPiece]:
    pieces = cut(file) if known else iter(partial(file.read, CHUNK_BYTES_MAX), b"")
    while left_bytes:
        piece = next(pieces, b"")[:left_bytes]
        if not piece:
            raise changed
        left_bytes -= len(piece)
        if known and (id_ := piece_id(piece)) in known:
            yield KnownPiece(id_)
        else:
            yield from (FileChunk(piece[at : at + CHUNK_BYTES_MAX]) for at in range(0, len(piece), CHUNK_BYTES_MAX))
