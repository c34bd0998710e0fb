"""Messages about the files that a task leaves in its kept workspace, and about fetching them.

The worker copies artifacts when the task ends, and the requester fetches the copies before it confirms the result. That
is the only :class:`WantFiles` that another person's machine may send.

Files from 4 MiB are cut with FastCDC (2020, 64 KiB on average). A piece's id is the first 16 bytes of its SHA-256. The
pieces of a file in the work tree are named only to the owner's machines.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Registry, Size, added_later
from node.base.messages.transfer import ARTIFACTS_MAX

NAMED_MAX = 8
"""Entries of each list in a report."""
NAME_BYTES_MAX = 256
"""Bytes of a path in a report; a longer one is only counted."""
PATH_BYTES_MAX = 4_096
"""Bytes of the path of a fetched file; one with a longer path is named as missing."""
LINK_BYTES_MAX = 1_023
"""Bytes of a link's target, which is the limit of macOS."""
FILES_MAX = 100_000
"""Files that one ``apply --artifact`` fetches; more are refused."""
CHUNK_BYTES_MAX = 56 * 1024
"""Bytes of a file in one message."""
IDS_MAX = 2_000
"""Ids of pieces in one message."""
PIECES_MAX = 100_000
"""Pieces of its own file that a requester names; the others are sent again."""

_Number = Annotated[int, Range(0, (1 << 63) - 1)]
_Time = Annotated[int, Range(0, 1 << 47)]
_Word = Annotated[str, Size(0, 32)]


@dataclass(frozen=True, slots=True)
class LeftPath:
    """A file, or with a slash at its end a folder, with the number and size of the files that are meant.

    With ``is_build``, a build can make all of them again, so an ordinary run does not name them.
    """

    path: Annotated[bytes, Size(1, NAME_BYTES_MAX)]
    files: _Number
    size_bytes: _Number
    is_build: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class LeftPaths:
    """The largest of some paths, and the number of the others."""

    largest: Annotated[tuple[LeftPath, ...], Count(NAMED_MAX)] = ()
    more: _Number = 0


@dataclass(frozen=True, slots=True)
class OutputCopy:
    """Output that was taken out of a workspace.

    Attributes:
        id: Id for ``undo`` on the worker.
        reason: Code of the cause.
        task: Id of the last task that ran with these files; empty if unknown.
        folder: The folder in which that task started, where its patterns begin.
        replaced_files: Unused.
        older_id: Id of the copy with the versions that these files replace; else empty.
        until_ms: The end of its term.
    """

    id: _Word
    reason: _Word
    task: _Word
    folder: Annotated[bytes, Size(0, 1_024)]
    paths: LeftPaths
    replaced_files: _Number = added_later(0)
    older_id: _Word = added_later("")
    until_ms: _Time = added_later(0)


@dataclass(frozen=True, slots=True)
class DeletedOutput:
    """Saved files that were deleted, with time and reason (:mod:`node.base.storage.disk_budget`) of the last."""

    at_ms: _Time
    reason: _Word
    paths: LeftPaths


@dataclass(frozen=True, slots=True)
class LeftOutput:
    """The part of a task's report about files that are not in its result.

    Attributes:
        tree: Ignored files that it wrote, which can be fetched.
        home: Files that it wrote in its temporary home, which are deleted.
        set_aside: Copies that no earlier task of the workspace has reported.
        early_ms: The time from which lack of space will delete some of these files; 0 if they fit.
        drops_older: Lack of space is about to delete older versions of output.
        deleted: What was deleted since the task's end.
        until_ms: The time until which ``tree`` can be fetched at least.
    """

    tree: LeftPaths
    home: LeftPaths
    set_aside: Annotated[tuple[OutputCopy, ...], Count(NAMED_MAX)]
    early_ms: _Time = added_later(0)
    drops_older: bool = added_later(False)
    deleted: DeletedOutput | None = added_later(None)
    until_ms: _Time = added_later(0)


@dataclass(frozen=True, slots=True)
class WantFiles:
    """Request for the files in a task's workspace that match patterns, which begin at the top of the tree.

    With ``while_running``, the task need not have ended, and a file may be sent half written. With ``are_written``,
    nothing is sent: the requester confirms that it has written all of these files to its disk. With ``of_result``, the
    files are the copies of those that ``run --artifact`` asked for.
    """

    task: Id16
    attempt: Annotated[int, Range(1, 100)]
    patterns: Annotated[tuple[Annotated[bytes, Size(1, PATH_BYTES_MAX)], ...], Count(ARTIFACTS_MAX)]
    while_running: bool = False
    are_written: bool = False
    of_result: bool = False


@dataclass(frozen=True, slots=True)
class FileStart:
    """Start of a file, whose chunks follow; ``is_newer`` if it was written after the task's end.

    Attributes:
        age_ms: The time since its last write, if that was before the task's start; else 0.
        link: The target, if it is a symbolic link. No chunk follows then.
    """

    path: Annotated[bytes, Size(1, PATH_BYTES_MAX)]
    size_bytes: _Number
    is_executable: bool
    is_newer: bool
    age_ms: _Number = 0
    link: Annotated[bytes, Size(0, LINK_BYTES_MAX)] = b""


@dataclass(frozen=True, slots=True)
class FileMissing:
    """A match that is not sent, with a cause from :mod:`node.tasks.state.missing_artifacts`; without a path, all."""

    path: Annotated[bytes, Size(0, NAME_BYTES_MAX)]
    cause: _Word


@dataclass(frozen=True, slots=True)
class FileChunk:
    """The next bytes of a file."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ArchiveChunk:
    """The next bytes of the archive with all small files (:mod:`node.tasks.state.artifact_archive`)."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class HavePieces:
    """Reply to the start of a large file: ids of pieces that need not be sent. An empty one ends the list."""

    ids: Annotated[tuple[Id16, ...], Count(IDS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class KnownPiece:
    """Stands for the next bytes of a file, which the requester has."""

    id: Id16


@dataclass(frozen=True, slots=True)
class FilesEnd:
    """Last reply. With a fault, no file counts."""

    fault: Annotated[str, Size(0, 400)] = ""
    deleted: DeletedOutput | None = None


@dataclass(frozen=True, slots=True)
class DeletionNotice:
    """Notice of deleted output, which the receiver confirms by repeating it. ``task`` is empty if that has expired.

    With ``is_last``, the newest versions of files that could be fetched have reached the end of their term.
    """

    task: Annotated[bytes, Size(0, 16)]
    attempt: Annotated[int, Range(1, 100)]
    deleted: DeletedOutput
    is_last: bool = added_later(False)


NOTHING_LEFT = LeftOutput(LeftPaths(), LeftPaths(), ())
OUTPUT_MESSAGES = Registry(
    {
        420: WantFiles,
        421: FileStart,
        422: FileChunk,
        423: FilesEnd,
        424: DeletionNotice,
        427: HavePieces,
        428: KnownPiece,
        429: FileMissing,
        430: ArchiveChunk,
    }
)
