"""Receives a task's artifacts, or files from its workspace, into a private folder.

Small files come in one archive. Of a large file, only the pieces come that its version in the work tree lacks. All that
the worker says is untrusted.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import IO
from unicodedata import normalize

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.ports import KEPT_S_MAX
from mesh.base.printable import escaped_exactly, one_line
from node.base.git.unpack import is_case_sensitive
from node.base.messages.output import (
    FILES_MAX,
    IDS_MAX,
    OUTPUT_MESSAGES,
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
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.base.peers.asking import ask, open_request
from node.base.peers.channels import Conversation, expected
from node.base.peers.purposes import PURPOSE_OUTPUT
from node.base.pieces import LARGE_FILE_BYTES, cut, piece_id
from node.base.system.files import inner_place, opened_user_folder
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file
from node.base.system.remove import remove_parts
from node.tasks.state.artifact_archive import (
    NAMES_BYTES_MAX,
    Archive,
    ArchivedFile,
    BadArchive,
    is_plain_path,
    read_archive_untrusted,
)
from node.tasks.state.artifact_folder import ARCHIVE, ARTIFACTS, NEW_ARTIFACTS, finish_artifacts, write_archived
from node.tasks.state.artifact_links import find_stray_links
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.left_output import folders_of
from node.tasks.state.missing_artifacts import CAUSES, Missing
from node.tasks.state.task import Task

MESSAGE_S = KEPT_S_MAX + 120.0
"""Longest wait for the worker's next message, which may follow a gap."""
CONFIRM_S = 5.0
"""Longest time for which a confirmation delays ``apply``."""
_ARRIVING = "artifacts.arriving"
_BLOCK_BYTES = 4_096
"""Space that the smallest file takes on a disk."""


@dataclass(slots=True)
class Received:
    """Files that are ready to be written to a work tree.

    Attributes:
        files: Their private copies, by path in the tree. A link's copy is a link, and must not be followed.
        newer: Those that were written after the task's end.
        older: Those that were written before its start, with that time in ms by this machine's clock.
        missing: The matches that did not arrive.
        deleted: The task's files that the worker has deleted.
        patterns: Those for which the worker was asked.
    """

    files: dict[bytes, Path | ArchivedFile] = field(default_factory=dict)
    newer: list[bytes] = field(default_factory=list)
    older: dict[bytes, int] = field(default_factory=dict)
    missing: Missing = field(default_factory=dict)
    deleted: DeletedOutput | None = None
    patterns: tuple[bytes, ...] = ()

    def add(self, path: bytes, copy: Path | ArchivedFile, about: FileStart | ArchivedFile, now_ms: int) -> None:
        """Add a file that the worker has sent; raises PeerFault if it has come before."""
        if path in self.files:
            raise PeerFault("the worker sent a file twice; nothing was changed")
        self.files[path] = copy
        if about.age_ms:
            self.older[path] = now_ms - about.age_ms
        if about.is_newer:
            self.newer.append(path)

    def drop_stray_links(self, matches: Callable[[str], bool]) -> Missing:
        """Take out the links that lead to none of the files, and return them. It blocks."""
        copies = {os.fsdecode(path): copy for path, copy in self.files.items()}
        links = {
            path: os.readlink(copy) for path, copy in copies.items() if isinstance(copy, Path) and copy.is_symlink()
        }
        stray = find_stray_links(links, copies.keys() - links.keys(), matches)
        for path in stray:
            del self.files[os.fsencode(path)]
        return dict.fromkeys(stray, "link")


def check_path(path: bytes, matches: Callable[[str], bool]) -> None:
    """Raise PeerFault unless a path was asked for, and stays in the tree and out of every ``.git``."""
    if not (is_plain_path(path) and matches(os.fsdecode(path))):
        raise PeerFault("the worker sent a file that was not asked for; nothing was changed")


def has_same_names(paths: Collection[bytes], *, case_sensitive: bool) -> bool:
    """Check whether a disk would take two files for one, or a file for another's folder."""
    names = list(map(os.fsdecode, paths))
    if not case_sensitive:
        names = [normalize("NFC", name).casefold() for name in names]
    return len(set(names) - folders_of(names)) < len(names)


async def receive_artifacts(context: TaskContext, task: Task) -> str:
    """Fetch the files of an ended task's ``--artifact`` into its directory, unless that was done.

    Returns:
        The reason for which all of them stay on the worker; else an empty text.

    Raises:
        Unreachable: The link broke. The next call goes on.
    """
    folder, note = context.folder_of(task.key), ""
    if not task.spec.artifacts or (folder / ARTIFACTS).exists():
        return note
    matches = matcher(from_top(task.spec.artifacts, task.spec.folder))
    try:
        await remove_parts(folder, (NEW_ARTIFACTS, ARCHIVE), task.inode)
        (folder / _ARRIVING).mkdir(mode=0o700, exist_ok=True)
        received = await receive_files(context, task, ["."], folder / _ARRIVING, of_result=True)
        await trio.to_thread.run_sync(_name_files, folder, received, matches, task.key.task in context.to_apply)
    except (Refused, PeerFault) as fault:
        note = fault.message
    except OSError as error:
        note = f"they cannot be stored here: {error.strerror}"
    unused = () if (folder / ARTIFACTS).exists() else (NEW_ARTIFACTS, ARCHIVE)
    await remove_parts(folder, (_ARRIVING, *unused), task.inode)
    return note


def _name_files(folder: Path, received: Received, matches: Callable[[str], bool], keeps_archive: bool = False) -> None:
    """Store the artifacts. With ``keeps_archive``, the small ones stay in it, since they go to the work tree next."""
    received.missing |= received.drop_stray_links(matches)
    conflict = Refused("two of them have the same name on this disk", reason="conflict")
    if has_same_names(received.files, case_sensitive=is_case_sensitive(folder)):
        raise conflict
    archived = {path: file for path, file in received.files.items() if isinstance(file, ArchivedFile)}
    single = {path: file for path, file in received.files.items() if isinstance(file, Path)}
    (folder / NEW_ARTIFACTS).mkdir(mode=0o700)
    with opened_user_folder(folder / NEW_ARTIFACTS) as top:
        if archived and keeps_archive:
            (folder / _ARRIVING / ARCHIVE).rename(folder / ARCHIVE)
        else:
            write_archived(top, archived)
        for path, copy in single.items():
            # A disk may take more spellings for one name than are known here.
            with inner_place(top, path, make=True) as (at, name):
                if os.path.lexists(folder / NEW_ARTIFACTS / os.fsdecode(path)):
                    raise conflict
                os.rename(copy, name, dst_dir_fd=at)
    finish_artifacts(folder, single if keeps_archive else received.files, received.missing)


async def receive_files(
    context: TaskContext, task: Task, patterns: Sequence[str], folder: Path, *, of_result: bool = False
) -> Received:
    """Fetch the files that match patterns from the top of the tree.

    Raises:
        Unreachable, PeerFault, OSError: The worker or the disk failed.
        Refused: The worker cannot send them, or the disk is too full.
    """
    worker = context.directory.member(task.worker)
    if worker is None:
        raise Unreachable("the machine that ran the task has left the fleet")
    request = WantFiles(
        task.key.task,
        task.key.attempt,
        tuple(map(os.fsencode, patterns)),
        while_running=not task.final,
        of_result=of_result,
    )
    received, matches, total_bytes = Received(patterns=request.patterns), matcher(patterns), 0
    count = archive_bytes = 0
    bytes_max = RESULT_BYTES_MAX if of_result else math.inf
    (folder / ARCHIVE).unlink(missing_ok=True)
    async with open_request(
        context.channels, worker, PURPOSE_OUTPUT, OUTPUT_MESSAGES, request, wait_s=math.inf, bulk=True
    ) as conversation:
        conversation.channel.keep()
        while not isinstance(message := await _next(conversation, worker.name), FilesEnd):
            if isinstance(message, ArchiveChunk):
                archive_bytes += len(message.data)
                _check_size(total_bytes + archive_bytes, bytes_max + NAMES_BYTES_MAX)
                _check_room(context, folder, len(message.data) + total_bytes + archive_bytes)
                _append(folder / ARCHIVE, message.data)
                continue
            count += 1
            if count > FILES_MAX:
                raise PeerFault("the worker sent too many files; nothing was changed")
            if isinstance(message, FileMissing) and message.cause in CAUSES:
                received.missing[os.fsdecode(message.path)] = message.cause
                continue
            start = expected(FileStart, message)
            check_path(start.path, matches)
            if b"\0" in start.link:
                raise PeerFault("the worker sent an invalid link; nothing was changed")
            total_bytes += start.size_bytes
            _check_size(total_bytes, bytes_max)
            _check_room(context, folder, start.size_bytes + total_bytes + archive_bytes)
            # A link never has a file's name, under which the next transfer would read it as a base.
            copy = folder / (f"link-{count}" if start.link else str(count))
            received.add(start.path, copy, start, context.now_ms())
            if start.link:
                copy.unlink(missing_ok=True)
                copy.symlink_to(os.fsdecode(start.link))
                continue
            with ExitStack() as stack:
                base = None
                if start.size_bytes >= LARGE_FILE_BYTES:
                    # Another person's machine must not learn what the work tree has.
                    base = _open_base(stack, copy, task.origin if worker.mine else b"", start.path)
                await _receive_file(conversation, worker.name, start, copy, base)
    if archive_bytes:
        sizes = await trio.to_thread.run_sync(_add_archived, received, folder, matches, context.now_ms())
        if count + len(sizes) > FILES_MAX:
            raise PeerFault("the worker sent too many files; nothing was changed")
        _check_size(total_bytes + sum(sizes), bytes_max)
        _check_room(context, folder, total_bytes + sum(sizes) + _BLOCK_BYTES * len(sizes))
    received.deleted = message.deleted
    return received


def _check_size(size_bytes: int, bytes_max: float) -> None:
    if size_bytes > bytes_max:
        raise PeerFault("the worker sent more artifacts than allowed")


def _check_room(context: TaskContext, folder: Path, size_bytes: int) -> None:
    """Refuse files for which the disk has no room. Each takes it twice: here, and in the work tree."""
    if context.free_bytes(folder) < size_bytes + DISK_FREE_BYTES_MIN:
        hint = "free twice their size, or name fewer files"
        raise Refused("this machine's disk is too full for the artifacts", reason="disk_full", hint=hint)


def _append(archive: Path, data: bytes) -> None:
    with open(os.open(archive, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "wb") as file:
        file.write(data)


def _add_archived(received: Received, folder: Path, matches: Callable[[str], bool], now_ms: int) -> list[int]:
    """Add the files of the archive that has arrived, and return their sizes."""
    sizes = []
    try:
        for path, file in read_archive_untrusted(Archive(os.open(folder / ARCHIVE, os.O_RDONLY))):
            check_path(path, matches)
            received.add(path, file, file, now_ms)
            sizes.append(file.size_bytes)
    except BadArchive as error:
        raise PeerFault(f"{error.strerror}; nothing was changed") from None
    return sizes


async def confirm_written(context: TaskContext, task: Task, received: Received) -> None:
    """Tell the worker that a detached run's files are on this disk, so that it need not save them before the next run.

    A confirmation that does not arrive only costs the worker a copy.
    """
    if not (task.final and task.spec.place.is_detached and received.patterns) or received.missing:
        return
    request = WantFiles(task.key.task, task.key.attempt, received.patterns, are_written=True)
    with trio.move_on_after(CONFIRM_S), suppress(MeshError):
        await ask(context.channels, task.worker, PURPOSE_OUTPUT, OUTPUT_MESSAGES, request, FilesEnd)


def _open_base(stack: ExitStack, copy: Path, top: bytes, path: bytes) -> IO[bytes] | None:
    """Open what a broken transfer has left of a file, or else its version in a work tree."""
    with suppress(OSError):
        return stack.enter_context(copy.open("rb"))
    with suppress(OSError), opened_user_folder(os.fsdecode(top)) as start, inner_place(start, path) as (at, name):
        return stack.enter_context(open(open_file(at, os.fsdecode(name)), "rb"))
    return None


def _list_pieces(file: IO[bytes]) -> dict[bytes, tuple[int, int]]:
    """Return the size and offset of a file's pieces, by their ids."""
    places, offset = {}, 0
    for piece in islice(cut(file), PIECES_MAX):
        places[piece_id(piece)] = len(piece), offset
        offset += len(piece)
    return places


def _create(copy: Path, mode: int) -> IO[bytes]:
    copy.unlink(missing_ok=True)  # The old one may be open as the base.
    return open(os.open(copy, os.O_WRONLY | os.O_CREAT, mode), "wb")


async def _receive_file(
    conversation: Conversation, worker: str, start: FileStart, copy: Path, base: IO[bytes] | None
) -> None:
    places = await trio.to_thread.run_sync(_list_pieces, base) if base else {}
    if start.size_bytes >= LARGE_FILE_BYTES:
        ids = tuple(places)
        await conversation.send(*(HavePieces(ids[at : at + IDS_MAX]) for at in range(0, len(ids), IDS_MAX)))
        await conversation.send(HavePieces())
    left_bytes = start.size_bytes
    with _create(copy, 0o700 if start.is_executable else 0o600) as file:
        while left_bytes:
            message = await _next(conversation, worker)
            if base and isinstance(message, KnownPiece) and message.id in places:
                data = os.pread(base.fileno(), *places[message.id])
                if piece_id(data) != message.id:
                    raise Unreachable(f"your {escaped_exactly(os.fsdecode(start.path))} changed while it was fetched")
            else:
                data = expected(FileChunk, message).data
            if (left_bytes := left_bytes - len(data)) < 0:
                raise PeerFault("the worker sent more than it announced; nothing was changed")
            file.write(data)


async def _next(conversation: Conversation, worker: str) -> object:
    with trio.fail_after(MESSAGE_S):
        message = await conversation.receive(f"{worker} broke off; nothing was changed")
    if isinstance(message, FilesEnd) and message.fault:
        raise Refused(f"{worker} cannot send the files: {one_line(message.fault, 400)}", reason="no_result")
    return message
