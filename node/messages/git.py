"""The state of a git checkout as machines of one owner exchange it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import rfc3339
from mesh.base.codec import Range, Size

PURPOSE_LOOK = 215
"""Channel without messages: somebody looks at the fleet on the machine that opens it."""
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
    """

    branch: Annotated[str, Size(1, BRANCH_BYTES_MAX)] | None
    ahead: Annotated[int, Range(0, COUNT_MAX)] | None
    behind: Annotated[int, Range(0, COUNT_MAX)] | None
    changed: Annotated[int, Range(0, COUNT_MAX)]
    untracked: Annotated[int, Range(0, COUNT_MAX)]
    conflicts: Annotated[int, Range(0, COUNT_MAX)]
    at_ms: Annotated[int, Range(0, 1 << 47)]


def git_json(state: GitState | None) -> dict[str, object] | None:
    """Return the field ``git`` of a row of ``fleet``."""
    if state is None:
        return None
    names = ("branch", "ahead", "behind", "changed", "untracked", "conflicts")
    return {**{name: getattr(state, name) for name in names}, "at": rfc3339(state.at_ms)}
