"""The folder of copies: lists them, and keeps it within its bounds.

Each copy is a folder ``TIME-BYTES-ID``, so that the bounds need only the names. In it ``files`` has the files as a
plain tree, ``N.pack`` the git objects, ``about.json`` what lists show and ``manifest.json`` the rest. It gets its name
when it is complete. Snapshots have folders of their own (``node.hooks.undo.snapshots.tree_store``). Files ``seen-HASH``
and routine copies are from version 0.3.0, and only expire.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from node.base.storage.checksummed import read_object

KEPT_MS = 14 * 86_400_000
STORE_BYTES_MAX = 5_000_000_000
COPIES_MAX = 2_000
"""Default size of the copies, and their number; above either, the project that has the most loses its oldest."""
MOVED_BYTES_MAX = 20_000_000_000
"""The same size for trees that HiveMesh has moved here. They count apart, so that a task cannot push out a person's
work.
"""
MOVED, ROUTINE = "-moved", "-routine"
"""Ends of the names of the two kinds that count apart."""
YOUNG_MS = 86_400_000
"""Age below which no copy makes room for another, so that an agent cannot push out the work that it has just destroyed.
"""
OVERFILLED_MAX = 2
"""Factor by which all copies may exceed their bounds while the largest project has only such young ones."""
NAMES_MAX = 1_000
"""Names that the list shows of one copy."""
NAME_PATTERN = r"(\d{13})-(\d+)-(u[a-z2-7]{7})(-moved|-routine)?"
PART_PATTERN = r"(\d{13})-u[a-z2-7]{7}\.part"
RESTORED = "restored"
"""Folder with the paths that ``undo`` has restored, in a file for each id."""
SNAPSHOTS_PATTERN = r"tree-[0-9a-f]{32}|open|unprotected|restored"
SEEN_PATTERN = r"seen-[0-9a-f]{32}.*"


class Copy(NamedTuple):
    """One act of setting aside.

    Attributes:
        what: The command or event that destroyed the originals.
        path: The folder to which ``files`` are relative.
        repository: Git folder of the repository that holds ``path``; empty outside one.
        files: Names of the files and refs, at most ``NAMES_MAX`` of ``count``.
        by: The session or part of HiveMesh that did it.
        fingerprint: Equal for copies of the same, unchanged files.
        left_out: Names that were not saved, with a key of ``REASONS``; at most ``NAMES_MAX`` of ``left_out_count``.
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
    left_out: Mapping[str, str] = {}
    left_out_count: int = 0

    @property
    def expires_at_ms(self) -> int:
        """When the copy is deleted, unless the store is full before."""
        return self.at_ms + KEPT_MS

    @property
    def is_routine(self) -> bool:
        """True if it was made before a call with an unknown effect, which may have destroyed nothing."""
        return self.folder.endswith(ROUTINE)


class _Stored(NamedTuple):
    at_ms: int
    size: int
    id: str
    folder: str
    kind: str


def _matching(store: str, pattern: str) -> list[re.Match[str]]:
    try:
        return [match for name in os.listdir(store) if (match := re.fullmatch(pattern, name))]
    except (FileNotFoundError, NotADirectoryError):
        return []


def _stored(store: str) -> list[_Stored]:
    return sorted(
        _Stored(int(match[1]), int(match[2]), match[3], f"{store}/{match[0]}", match[4] or "")
        for match in _matching(store, NAME_PATTERN)
    )


def list_copies(store: str, count_max: int | None = None, *, with_routine: bool = False) -> list[Copy]:
    """List the copies, newest first."""
    return [
        _read(one) for one in [one for one in _stored(store) if with_routine or one.kind != ROUTINE][::-1][:count_max]
    ]


def _read(stored: _Stored) -> Copy:
    fields = read_object(f"{stored.folder}/about.json") or {}
    about = {name: value for name, value in fields.items() if name in Copy._fields}
    return Copy(stored.id, stored.folder, stored.at_ms, **about | {"files": tuple(about.get("files", ()))})


def _is_own(copy: Copy) -> bool:
    """Return whether one of HiveMesh's commands made a copy. These count apart from those of agents' calls."""
    return copy.by in ("hivemesh", "you")


def _delete_leftovers(store: str, now_ms: int) -> None:
    for match in _matching(store, PART_PATTERN):
        if now_ms - int(match[1]) > YOUNG_MS:
            shutil.rmtree(f"{store}/{match[0]}", ignore_errors=True)
    for match in _matching(store, SEEN_PATTERN):
        with suppress(OSError):
            if now_ms - 1000 * os.lstat(f"{store}/{match[0]}").st_mtime > KEPT_MS:
                os.unlink(f"{store}/{match[0]}")


def make_room(
    store: str,
    now_ms: int,
    size: int = 0,
    *,
    kind: str = "",
    spared: str = "",
    like: Copy | None = None,
    space_bytes: int = STORE_BYTES_MAX,
) -> bool:
    """Delete expired copies and what a killed saving left, and old copies of its kind until one more fits; return
    whether it does.

    The copy with the id ``spared`` stays. ``like`` is the new copy. With neither that nor a size, copies only expire.
    """
    _delete_leftovers(store, now_ms)
    bytes_max, alike = MOVED_BYTES_MAX if kind == MOVED else space_bytes, []
    for one in _stored(store):
        if one.id != spared and now_ms - one.at_ms >= KEPT_MS:
            shutil.rmtree(one.folder, ignore_errors=True)
        elif one.kind == kind and (like or size):
            alike.append(one)

    def load(copies: list[_Stored], *, with_new: bool = True) -> float:
        """Return the part of the bounds that some copies fill."""
        total, count = sum(one.size for one in copies), len(copies)
        return (
            max((total + size) / bytes_max, (count + 1) / COPIES_MAX)
            if with_new
            else max(total / bytes_max, count / COPIES_MAX)
        )

    if load(alike) <= 1:
        return True
    own, projects = "", {"": list(alike)}
    if like and kind != MOVED:
        projects = {(own := like.repository or like.path): []}
        for one in alike:
            if _is_own(copy := _read(one)) == _is_own(like):
                projects.setdefault(copy.repository or copy.path, []).append(one)
        alike = [one for copies in projects.values() for one in copies]
    if load([one for one in projects[own] if now_ms - one.at_ms < YOUNG_MS]) > 1:
        return False
    while load(alike) > 1:
        largest = max(projects, key=lambda name: load(projects[name], with_new=name == own))
        if old := next((one for one in projects[largest] if now_ms - one.at_ms >= YOUNG_MS and one.id != spared), None):
            shutil.rmtree(old.folder, ignore_errors=True)
            projects[largest].remove(old)
            alike.remove(old)
        else:  # Its copies of the last day stay, and must neither push out nor block those of smaller projects.
            return load(alike) <= OVERFILLED_MAX
    return True
