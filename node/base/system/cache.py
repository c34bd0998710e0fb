"""Cache of directories that make later tasks start sooner; the least recently used are deleted first, never
one in use.
"""

from __future__ import annotations

import logging
import os
import secrets
import time
from collections.abc import Iterable, Mapping, Set
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from node.base.system.remove import remove_parts

ASIDE = "aside-"
"""Prefix of directories that are no longer used and wait for their deletion."""

_log = logging.getLogger(__name__)

InUse = Mapping[Path, Set[str]]
"""Directories that running tasks read, each with the commits that they need."""


@dataclass(frozen=True, slots=True)
class CacheEntry:
    """A cached directory, which can be deleted.

    Attributes:
        used_s: Time of the last use, by the wall clock.
        size_bytes: Disk space that it uses.
    """

    folder: Path
    used_s: float
    size_bytes: int


def kept_at(folder: Path) -> CacheEntry:
    """Measure a directory; files that disappear meanwhile, or whose path is too long, are not counted."""
    size_bytes, rest = 0, [os.fspath(folder)]
    while rest:
        # No recursion: a setup script may have created directories of any depth.
        with suppress(OSError), os.scandir(rest.pop()) as entries:
            for entry in entries:
                size_bytes += _size(entry)
                rest += [entry.path] if entry.is_dir(follow_symlinks=False) else []
    try:
        return CacheEntry(folder, folder.stat().st_mtime, size_bytes)
    except FileNotFoundError:
        return CacheEntry(folder, time.time(), 0)


def _size(entry: os.DirEntry[str]) -> int:
    try:
        return entry.stat(follow_symlinks=False).st_blocks * 512
    except OSError:
        return 0


def superfluous(kept: Iterable[CacheEntry], *, bytes_max: int, before_s: float) -> list[CacheEntry]:
    """Choose the entries to delete: all that were last used before a given time, then the least recently used until the
    rest fits.

    Args:
        kept: The entries that can be deleted.
        bytes_max: Largest total size of the remaining entries.
        before_s: The time, by the wall clock.
    """
    oldest_first = sorted(kept, key=lambda one: one.used_s)
    left = sum(one.size_bytes for one in oldest_first)
    gone = []
    for one in oldest_first:
        if left <= bytes_max and one.used_s >= before_s:
            break
        gone.append(one)
        left -= one.size_bytes
    return gone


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
