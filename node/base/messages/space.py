"""Messages between machines of one owner for ``self disk``, and about the workspaces of agents' sessions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Registry, Size

CHOSEN_MAX = 64
"""Kinds and ids of one ``self disk --free``; more are refused."""
ROWS_MAX = 20_000
"""Rows of one answer; of more deleted copies, the oldest are only counted."""
NAMES_MAX = 3
"""Names in a row; it counts the others."""
TEXT_BYTES_MAX = 1_024
"""Bytes of a project, a name or a description in a row; a longer one is shown with its start."""
PATH_BYTES_MAX = 4_096

_Number = Annotated[int, Range(0, (1 << 63) - 1)]
_Word = Annotated[str, Size(0, 32)]
_Text = Annotated[str, Size(0, TEXT_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class AskSpace:
    """Request for all that a machine stores. Each request is answered by rows and a :class:`SpaceEnd`."""


@dataclass(frozen=True, slots=True)
class AskDeleted:
    """Request for the list of deleted copies."""


@dataclass(frozen=True, slots=True)
class FreeSpace:
    """Request to delete stored items, or to list what that would delete.

    Attributes:
        chosen: Kinds, and ids of copies or tasks.
        project: Only its items are meant; empty for all.
        before_ms: The time of the list that a person has confirmed; younger items stay. 0 asks for that list.
    """

    chosen: Annotated[tuple[_Word, ...], Count(CHOSEN_MAX)]
    project: _Text
    before_ms: _Number


@dataclass(frozen=True, slots=True)
class DeleteFile:
    """Request to delete every copy of a file or folder of a project, or without ``is_confirmed`` to list them."""

    project: _Text
    name: Annotated[bytes, Size(1, PATH_BYTES_MAX)]
    is_confirmed: bool
    identity: _Text = ""


@dataclass(frozen=True, slots=True)
class StoredRow:
    """Items of one kind and project.

    Attributes:
        only_copies: How many of them may exist nowhere else.
        names: The first of their ids, or of the refs.
        place: The repository of refs, the work tree of copies, or the path of a file.
        stays: The reason why they are not deleted; empty if they are, or if nothing is.
    """

    kind: _Word
    project: _Text
    count: _Number
    size_bytes: _Number
    only_copies: _Number = 0
    names: Annotated[tuple[_Text, ...], Count(NAMES_MAX)] = ()
    place: _Text = ""
    stays: _Word = ""


@dataclass(frozen=True, slots=True)
class DeletedRow:
    """An entry of :mod:`node.undo.deleted`."""

    id: _Word
    at_ms: Annotated[int, Range(0, 1 << 47)]
    saved_ms: Annotated[int, Range(0, 1 << 47)]
    reason: _Word
    kind: _Word
    project: _Text
    what: _Text
    files: Annotated[tuple[_Text, ...], Count(NAMES_MAX)]
    files_count: _Number
    size_bytes: _Number


@dataclass(frozen=True, slots=True)
class SpaceEnd:
    """Last reply, with the machine's figures after the request.

    Attributes:
        limit_bytes: The budget, or less on a well-filled disk.
        more: Rows that were left out.
        refusal: Why the sender may not delete here; then nothing was deleted.
    """

    now_ms: _Number
    used_bytes: _Number
    budget_bytes: _Number
    limit_bytes: _Number
    free_bytes: _Number
    freed_bytes: _Number = 0
    more: _Number = 0
    refusal: _Text = ""


@dataclass(frozen=True, slots=True)
class SessionEnded:
    """Tells a worker that the agent's session of a workspace has ended; the worker confirms it by repeating it."""

    caller: Id16


@dataclass(frozen=True, slots=True)
class DropSent:
    """Asks a worker to delete the ignored files that it got from one of the sender's work trees.

    The worker repeats it, with ``is_needed`` if an unfinished task keeps some of them there.
    """

    source: Id16
    project: _Text
    is_needed: bool = False


SPACE_MESSAGES = Registry(
    {
        500: AskSpace,
        501: AskDeleted,
        502: FreeSpace,
        503: DeleteFile,
        504: StoredRow,
        505: DeletedRow,
        506: SpaceEnd,
        507: SessionEnded,
        509: DropSent,
    }
)
