"""Describes what a command is about to destroy. The hook imports this module, so it has no slow imports such as
``dataclasses``.
"""

from __future__ import annotations

import os
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

EDITED, UNTRACKED, IGNORED, BUILD_OUTPUT = "edited", "untracked", "ignored", "build output"
"""Kinds of files. One outside any repository is ``UNTRACKED``."""
DELETED = frozenset({EDITED, UNTRACKED, IGNORED})
"""The kinds that are saved before a path is deleted: all but ``BUILD_OUTPUT``, which is the folders of tools."""
TOO_LARGE, TOO_MANY, TOO_SLOW, UNREADABLE, OUTPUT = "too_large", "too_many", "too_slow", "unreadable", "build_output"
NO_SPACE, NO_REPOSITORY = "no_space", "repository_deleted"
CHANGES_OFTEN = "changes_often"
REASONS = {
    TOO_LARGE: "too large",
    TOO_MANY: "too many files",
    TOO_SLOW: "out of time",
    UNREADABLE: "cannot be read",
    OUTPUT: "build output",
    NO_SPACE: "no space for a copy",
    CHANGES_OFTEN: "large, and changes at every call",
    NO_REPOSITORY: "a repository, with its committed files",
}
"""The reasons for which a file or folder is left out of a copy, with their words for a person."""
IGNORED_BYTES_MAX = 10_000_000
IGNORED_FILES_MAX = 200
"""Size of an ignored file or folder, and files in such a folder, above which it is saved after all other work."""
FREE_BYTES_MIN = 200_000_000
"""Free space on the disk that a hook's copies leave, as tasks do."""
ROOM_BYTES_MAX = 2_000_000_000
SMALL_BYTES = 10_000_000
"""With less than this free, and less than a twentieth of the disk, a hook makes only copies up to the small size."""


class Loss:
    """Files, staged changes and refs that are about to be deleted or overwritten.

    Args:
        paths: Absolute files and folders. A link as the last name stands for itself.
        kinds: Which files at and below the paths are affected.
        work_tree: A folder in the repository of ``staged`` and ``refs``.
        staged: The index is reset, for the paths or, without any, as a whole.
        refs: Full names of refs, or entries such as ``stash@{1}``; ``refs/stash`` stands for all entries.
        ignored: Given if the paths were written in a sandbox: the absolute files and folders in them that git ignores.
            No repository there is then trusted or used, neither now nor to put the files back, and committed files are
            saved like others.
    """

    __slots__ = ("ignored", "kinds", "paths", "refs", "staged", "work_tree")

    def __init__(
        self,
        paths: Iterable[str] = (),
        kinds: Iterable[str] = DELETED,
        work_tree: str = "",
        staged: bool = False,
        refs: Iterable[str] = (),
        *,
        ignored: Iterable[str] | None = None,
    ) -> None:
        self.ignored = None if ignored is None else frozenset(ignored)
        self.paths, self.kinds, self.work_tree, self.staged, self.refs = (
            tuple(paths),
            frozenset(kinds),
            work_tree,
            staged,
            tuple(refs),
        )

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Loss) and repr(self) == repr(other)

    def __hash__(self) -> int:
        return hash(repr(self))

    def __repr__(self) -> str:
        return f"Loss({self.paths!r}, {sorted(self.kinds)!r}, {self.work_tree!r}, {self.staged!r}, {self.refs!r})"


class Limits:
    """Bounds of saving while an agent waits. With them, scratch files do not count as work.

    Args:
        bytes_max: Size of all that is saved.
        seconds: Time to find and copy it.
        space_bytes: Size of all copies, if a setting gives one.
    """

    __slots__ = ("bytes_max", "seconds", "space_bytes")

    def __init__(self, bytes_max: int, seconds: float, space_bytes: int | None = None) -> None:
        self.bytes_max, self.seconds, self.space_bytes = bytes_max, seconds, space_bytes


class NotSaved(Exception):
    """Only copies were not set aside.

    Args:
        why: The cause, as a clause.
        names: The files and refs, as far as they are known.
    """

    def __init__(self, why: str, names: Sequence[str] = ()) -> None:
        super().__init__(why)
        self.why, self.names = why, list(names)


class GitError(Exception):
    """Git is missing, or cannot read the repository."""


class Deadline:
    """The end of the time for one saving."""

    def __init__(self, seconds: float) -> None:
        self._seconds, self._end = seconds, time.monotonic() + seconds

    @property
    def has_passed(self) -> bool:
        """True if no time is left."""
        return time.monotonic() >= self._end

    def left_s(self) -> float:
        """Return the seconds that are left.

        Raises:
            NotSaved: There are none.
        """
        if (left := self._end - time.monotonic()) <= 0:
            raise self.missed()
        return left

    def missed(self) -> NotSaved:
        """Return the error for a saving that took too long."""
        return NotSaved(f"saving takes more than {self._seconds:g} s")


def spare_bytes(folder: str) -> int:
    """Return the space that a hook's copies may take on a folder's disk; raises OSError."""
    disk = os.statvfs(folder)
    if not disk.f_blocks:  # Some report no size.
        return 1 << 62
    free_bytes = disk.f_bavail * disk.f_frsize
    room_bytes = min(ROOM_BYTES_MAX, disk.f_blocks * disk.f_frsize // 20)
    return max(0, min(free_bytes - FREE_BYTES_MIN, max(SMALL_BYTES, free_bytes - room_bytes)))


def new_id() -> str:
    """Make the id of a copy."""
    return "u" + "".join("abcdefghijklmnopqrstuvwxyz234567"[byte % 32] for byte in os.urandom(7))


def mark_of(status: os.stat_result) -> int:
    """Return a number that changes with a file, or with the names in a folder."""
    return status.st_ctime_ns + status.st_ino + status.st_size
