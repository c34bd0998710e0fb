"""The folder of copies: lists them, and keeps it within its bounds.

Each copy is a folder ``TIME-BYTES-ID``, so that the bounds need only the names. In it ``files`` has the files as a
plain tree, ``N.pack`` the git objects, ``about.json`` what lists show and ``manifest.json`` the rest. It gets its name
when it is complete.
"""

from __future__ import annotations

import os
import re
import shutil
from typing import NamedTuple

from node.base.storage.checksummed import read_object

KEPT_MS = 14 * 86_400_000
STORE_BYTES_MAX = 5_000_000_000
COPIES_MAX = 2_000
"""Size of the copies and their number; above either, the oldest make room."""
MOVED_BYTES_MAX = 20_000_000_000
"""The same size for trees that HiveMesh has moved here. They count apart, so that a task cannot push out a person's
work.
"""
MOVED = "-moved"
YOUNG_MS = 86_400_000
"""Age below which no copy makes room for another, so that an agent cannot push out the work that it has just destroyed.
"""
NAMES_MAX = 1_000
"""Names that the list shows of one copy."""
NAME_PATTERN = r"(\d{13})-(\d+)-(u[a-z2-7]{7})(-moved)?"
PART_PATTERN = r"(\d{13})-u[a-z2-7]{7}\.part"


class Copy(NamedTuple):
    """One act of setting aside.

    Attributes:
        what: The command or event that destroyed the originals.
        path: The folder to which ``files`` are relative.
        repository: Git folder of the repository that holds ``path``; empty outside one.
        files: Names of the files and refs, at most ``NAMES_MAX`` of ``count``.
        by: The session or part of HiveMesh that did it.
        fingerprint: Equal for copies of the same, unchanged files.
    """

    id: str
    folder: str
    at_ms: int
    what: str = "a copy whose description is damaged"
    project: str | None = None
    path: str = ""
    repository: str = ""
    files: tuple[str, ...] = ()
    files_count: int = 0
    by: str = ""
    fingerprint: str = ""

    @property
    def expires_at_ms(self) -> int:
        """When the copy is deleted, unless the store is full before."""
        return self.at_ms + KEPT_MS


class _Stored(NamedTuple):
    at_ms: int
    size: int
    id: str
    folder: str
    is_moved: bool


def _matching(store: str, pattern: str) -> list[re.Match[str]]:
    try:
        return [match for name in os.listdir(store) if (match := re.fullmatch(pattern, name))]
    except (FileNotFoundError, NotADirectoryError):
        return []


def _stored(store: str) -> list[_Stored]:
    return sorted(
        _Stored(int(match[1]), int(match[2]), match[3], f"{store}/{match[0]}", bool(match[4]))
        for match in _matching(store, NAME_PATTERN)
    )


def list_copies(store: str, count_max: int | None = None) -> list[Copy]:
    """List the copies, newest first."""
    copies = []
    for stored in _stored(store)[::-1][:count_max]:
        about = {
            name: value
            for name, value in (read_object(f"{stored.folder}/about.json") or {}).items()
            if name in Copy._fields
        }
        copies.append(Copy(stored.id, stored.folder, stored.at_ms, **about | {"files": tuple(about.get("files", ()))}))
    return copies


def make_room(store: str, now_ms: int, size: int = 0, *, is_moved: bool = False, spared: str = "") -> bool:
    """Delete expired copies and what a killed saving left, and old copies of its kind until one more fits; return
    whether it does.

    The copy with the id ``spared`` stays.
    """
    for match in _matching(store, PART_PATTERN):
        if now_ms - int(match[1]) > YOUNG_MS:
            shutil.rmtree(f"{store}/{match[0]}", ignore_errors=True)
    stored, bytes_max = _stored(store), MOVED_BYTES_MAX if is_moved else STORE_BYTES_MAX
    alike = [one for one in stored if one.is_moved == is_moved]
    total, count = size + sum(one.size for one in alike), len(alike)
    young = [one.size for one in alike if now_ms - one.at_ms < YOUNG_MS]
    fits = size + sum(young) <= bytes_max and len(young) < COPIES_MAX
    for one in stored:
        is_in_the_way = fits and one.is_moved == is_moved and (total > bytes_max or count >= COPIES_MAX)
        if one.id != spared and (now_ms - one.at_ms >= KEPT_MS or is_in_the_way):
            shutil.rmtree(one.folder, ignore_errors=True)
            if one.is_moved == is_moved:
                total, count = total - one.size, count - 1
    return fits
