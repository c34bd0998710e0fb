"""Directories that make later tasks start sooner: measures them, and sets them aside for their deletion."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Mapping, Set
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from node.base.system.remove import remove_parts

ASIDE = "aside-"
"""Prefix of directories that are no longer used and wait for their deletion."""

InUse = Mapping[Path, Set[str]]
"""Directories that running tasks read, each with the commits that they need."""


class Usage(NamedTuple):
    """The disk space of a directory.

    Attributes:
        single_bytes: That of the files with one name.
        linked: That of each file with several names, by its inode.
    """

    single_bytes: int
    linked: dict[int, int]

    @property
    def size_bytes(self) -> int:
        """The space of all its files."""
        return self.single_bytes + sum(self.linked.values())

    def count_new(self, counted: set[int]) -> int:
        """Return the space of its files whose inodes are not counted yet, and add those."""
        shared_bytes = sum(size for inode, size in self.linked.items() if inode not in counted)
        counted.update(self.linked)
        return self.single_bytes + shared_bytes


def measure(
    folder: str | Path, is_linked: Callable[[os.stat_result], bool] = lambda status: status.st_nlink > 1
) -> Usage:
    """Measure a directory; files that disappear meanwhile, or whose path is too long, are not counted.

    ``is_linked`` chooses the files that are listed by their inodes.
    """
    single_bytes, linked, rest = 0, {}, [os.fspath(folder)]
    while rest:
        # No recursion: a setup script may have created directories of any depth.
        with suppress(OSError), os.scandir(rest.pop()) as entries:
            for entry in entries:
                try:
                    status = entry.stat(follow_symlinks=False)
                except OSError:
                    continue
                is_folder = entry.is_dir(follow_symlinks=False)
                if is_folder:
                    rest.append(entry.path)
                if is_folder or not is_linked(status):
                    single_bytes += status.st_blocks * 512
                else:
                    linked[status.st_ino] = status.st_blocks * 512
    return Usage(single_bytes, linked)


def set_aside(folder: Path) -> None:
    """Rename a directory so that it is no longer used; :func:`remove_aside` deletes it, which can take a while."""
    with suppress(FileNotFoundError):
        folder.rename(folder.with_name(f"{ASIDE}{secrets.token_hex(8)}"))


async def remove_aside(folder: Path) -> None:
    """Delete all directories that were set aside below a directory, also before a restart of the node.

    If cancelled, the rest is deleted by the next call.
    """
    for path in _aside(folder):
        await remove_parts(path.parent, (path.name,))


def _aside(folder: Path) -> list[Path]:
    return list(folder.glob(f"*/{ASIDE}*"))
