"""The state of a git checkout as machines of one owner exchange it: the body of a record, and tags 215 to 219.

Records have the keys 0 to 15. A checkout names each of its sessions and terminals by the first 6 bytes of ``H(id; 16
bytes, "hivemesh-git")``.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import rfc3339
from mesh.base.codec import Count, Range, Registry, Size, added_later
from mesh.base.printable import one_line
from node.base import replies

LOOK_BYTES_MAX = 256
"""Bytes of a message on a channel with that purpose; after a longer one it is closed."""
PLAIN_BYTES_MAX = 440
"""Bytes of a record's body before it is sealed; a longer one is ignored."""
TAG_BYTES = 6
TAGS_MAX = 24
"""Sessions and terminals that one entry of a record names; further ones get another entry."""
BRANCH_BYTES_MAX = 200
"""Bytes of a branch's name; a longer one is shown cut off, and gets no work tree."""
COUNT_MAX = (1 << 31) - 1
"""Highest number of files or commits in a checkout's state; a higher one is shown as this."""


@dataclass(frozen=True, slots=True)
class GitState:
    """Summary of ``git status``.

    Attributes:
        branch: None with a detached HEAD.
        ahead, behind: Commits relative to the upstream branch; None without one.
        changed: Tracked files that differ from HEAD, staged or not, without those in conflict.
        untracked: Untracked files; a folder without tracked files counts once.
        at_ms: Time of the first reading with these values.
        added, removed: Lines of the changed files; None if they were not counted.
    """

    branch: Annotated[str, Size(1, BRANCH_BYTES_MAX)] | None
    ahead: Annotated[int, Range(0, COUNT_MAX)] | None
    behind: Annotated[int, Range(0, COUNT_MAX)] | None
    changed: Annotated[int, Range(0, COUNT_MAX)]
    untracked: Annotated[int, Range(0, COUNT_MAX)]
    conflicts: Annotated[int, Range(0, COUNT_MAX)]
    at_ms: Annotated[int, Range(0, 1 << 47)]
    added: Annotated[int, Range(0, COUNT_MAX)] | None = added_later(None)
    removed: Annotated[int, Range(0, COUNT_MAX)] | None = added_later(None)


@dataclass(frozen=True, slots=True)
class Checkout:
    """A state, and the hashes of the ids of the sessions and terminals that have it."""

    state: GitState
    tags: Annotated[tuple[Annotated[bytes, Size(TAG_BYTES, TAG_BYTES)], ...], Count(TAGS_MAX)]


@dataclass(frozen=True, slots=True)
class Checkouts:
    """Body of a record of kind CHECKOUT."""

    checkouts: Annotated[tuple[Checkout, ...], Count(64)]


@dataclass(frozen=True, slots=True)
class Look:
    """Request to read the checkouts, because somebody looks at the fleet; with ``watch``, at intervals for the next 30
    s.
    """

    watch: bool


@dataclass(frozen=True, slots=True)
class Looked:
    """Reply with the id of the machine's newest record of kind CHECKOUT, or with nothing."""

    record: Annotated[bytes, Size(0, 32)]


LOOK_MESSAGES = Registry({215: Look, 216: Looked})
"""Messages on channels with purpose 215 only."""


def git_json(state: GitState | None) -> replies.GitState | None:
    """Return the field ``git`` of a row of ``fleet``."""
    if state is None:
        return None
    row: replies.GitState = {"branch": one_line(state.branch or "", BRANCH_BYTES_MAX) or None}
    for name in ("ahead", "behind", "changed", "untracked", "conflicts", "added", "removed"):
        row[name] = getattr(state, name)
    return row | {"at": rfc3339(state.at_ms)}
