"""Messages with Claude Code's notes on projects, between machines of one owner.

A *notebook* holds the memory files of one repository, and notebooks merge by union. When two machines have edited one
file, the merged text counts as a further edit. If the opener cannot merge texts, the receiver fetches the opener's
changes before it replies. U+2215 in a file name stands for ``/``. When a merge moves a line, the line's salt becomes
the first 15 bytes of its original hash.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Registry, Size

NOTE_BYTES_MAX = 64 << 10
"""Bytes of one note; a larger one stays on its machine."""
NAME_BYTES_MAX = 200
"""Bytes of a note's file name; one with a longer name stays on its machine."""
ENTRIES_MAX = 2_000
"""Notes and index lines of one repository; further ones stay on their machine."""
TEXT_BYTES_MAX = 1 << 20
"""Bytes of all notes of one repository; further ones stay on their machine."""
REMOVALS_MAX = 20_000
"""Latest removals that a repository remembers; a machine that missed an earlier one brings that text back."""
REPOSITORIES_MAX = 256
"""Repositories with notes; those of a further one stay on their machine."""
ENCODED_BYTES_MAX = 3 << 20
"""Bytes of an encoded notebook, which the other limits keep it below; a larger one is malformed."""
LAST_MS = (1 << 42) - 1
LAST_PLACE = (1 << 63) - 1
ID_BYTES = 16
REMOVAL_BYTES = ID_BYTES + 6
CHUNK_BYTES = 48 << 10

Id = Annotated[bytes, Size(ID_BYTES, ID_BYTES)]


@dataclass(frozen=True, slots=True)
class Entry:
    """One version of a note, or one line of the index. It never changes, and its hash is its id.

    Attributes:
        machine: Name of the machine where it was written, as the sender states it.
        salt: Sets it apart from a removed entry with the same text and time.
        place: Sort key of a line; for a note, the number of merges since its last edit.
        repeat: Sets equal lines of one index apart, such as empty ones.
    """

    name: Annotated[str, Size(1, NAME_BYTES_MAX)]
    text: Annotated[str, Size(0, NOTE_BYTES_MAX)]
    at_ms: Annotated[int, Range(0, LAST_MS)]
    machine: Annotated[str, Size(0, 64)]
    salt: Annotated[bytes, Size(0, 16)]
    place: Annotated[int, Range(0, LAST_PLACE)] = 0
    repeat: Annotated[int, Range(0, ENTRIES_MAX)] = 0


@dataclass(frozen=True, slots=True)
class NotedRepository:
    """The repository that notes are about.

    Attributes:
        key: Mark of its origin, or without one of its root commits and name; see
            :mod:`node.base.projects.identity`.
        roots: Mark of its root commits; empty if they are unknown.
        project: Its name, for people only.
    """

    key: Annotated[str, Size(1, 16)]
    roots: Annotated[str, Size(0, 16)]
    project: Annotated[str, Size(0, 64)]


@dataclass(frozen=True, slots=True)
class Notebook:
    """All notes on a repository, or a change to them.

    Attributes:
        removals: For each removed entry its id, and the time in ms as six bytes.
    """

    repository: NotedRepository
    entries: Annotated[tuple[Entry, ...], Count(ENTRIES_MAX)]
    removals: Annotated[bytes, Size(0, REMOVALS_MAX * REMOVAL_BYTES)]


@dataclass(frozen=True, slots=True)
class AskNotes:
    """Request for the notebooks whose digests are in neither list.

    Attributes:
        own: Those of the asking machine; the other one asks back if one is new to it.
        seen: Those that the other machine had at the last request.
        task: A task of the other machine whose repository is wanted, or None.
    """

    own: Annotated[tuple[Id, ...], Count(REPOSITORIES_MAX)]
    seen: Annotated[tuple[Id, ...], Count(REPOSITORIES_MAX)]
    task: Id | None


@dataclass(frozen=True, slots=True)
class NotesReply:
    """Start of the answer: all digests, and the task's repository. With the setting off, none comes."""

    digests: Annotated[tuple[Id, ...], Count(REPOSITORIES_MAX)] = ()
    of_task: NotedRepository | None = None


@dataclass(frozen=True, slots=True)
class NotebookStart:
    """Announcement of an encoded notebook; one follows for each digest that the request lacks."""

    size: Annotated[int, Range(1, ENCODED_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class NotebookChunk:
    """The next part of an encoded notebook."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES)]


MEMORY_MESSAGES = Registry({360: AskNotes, 361: NotesReply, 362: NotebookStart, 363: NotebookChunk})
"""Messages on channels with purpose 261 only."""
