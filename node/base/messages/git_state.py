"""Git state of a requester's work tree, for ``--keep-dirty``: branch, HEAD and index, also those of submodules.

It travels in the task's pack, as the message of a commit (``node.base.git.state_commit``).

That commit has the same tree as the offered one. Its parents are the ``HEAD`` of each repository, the offered commit,
the base branches, and a commit with the staged files. Results still descend from the offered commit.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, Size
from node.base.messages.transfer import REFS_MAX, Boundary, TreeRef

STATE_BYTES_MAX = 8 << 20
"""Size of an encoded state, about 70,000 unstaged files; with more, the changes arrive committed, with a note."""
CHECKOUTS_MAX = 200
"""Repositories in one state; with more submodules, the changes arrive committed, with a note."""
MERGE_HEAD = "MERGE_HEAD"
"""Name of the ref for the other side of an unfinished merge."""
RefName = Annotated[bytes, Size(0, 1_024)]


@dataclass(frozen=True, slots=True)
class Branch:
    """The branch that is checked out.

    Attributes:
        ref: Its full name; empty if HEAD is detached.
        upstream: Full name of the remote-tracking branch that it follows, or empty.
        remote: Name of that remote.
        remote_ref: Full name of the branch on that remote.
        abbrev: Digits of a shortened commit id, which git derives from the size of a repository; 0 if unknown.
    """

    ref: RefName = b""
    upstream: RefName = b""
    remote: RefName = b""
    remote_ref: RefName = b""
    abbrev: Annotated[int, Range(0, 64)] = 0


@dataclass(frozen=True, slots=True)
class CheckoutState:
    """State of the repository at the top of a tree, or of one submodule.

    Attributes:
        path: Its folder in the tree; empty for the top.
        head: Hexadecimal id of HEAD; empty before the first commit.
        entries: The index at the paths where it differs from the sent files (``node.base.git.index.format_entries``).
        boundary: Commits whose parents it lacks.
        refs: Tags and remote branches of a submodule. Those of the top end the pack, and here it has the base branches
            that are sent whole, and ``MERGE_HEAD``.
    """

    path: Annotated[bytes, Size(0, 4_096)]
    head: Annotated[str, Size(0, 64)]
    branch: Branch
    entries: Annotated[bytes, Size(0, STATE_BYTES_MAX)]
    boundary: Boundary = ()
    refs: Annotated[tuple[TreeRef, ...], Count(REFS_MAX)] = ()


@dataclass(frozen=True, slots=True)
class GitState:
    """State of all repositories in a tree.

    Attributes:
        checkouts: The top first.
    """

    checkouts: Annotated[tuple[CheckoutState, ...], Count(CHECKOUTS_MAX)]
