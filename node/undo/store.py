"""The folder of copies: lists them, and keeps it within its bounds.

Each copy is a folder ``TIME-BYTES-ID``, so that the bounds need only the names. In it ``files`` has the files as a
plain tree, ``N.pack`` the git objects, ``about.json`` what lists show and ``manifest.json`` the rest. It gets its name
when it is complete. Snapshots have folders of their own (``node.undo.snapshots.tree_store``). Files ``seen-HASH``
and routine copies are from version 0.3.0, and only expire.
"""

from __future__ import annotations

import os
import re
import shutil
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from node.base.storage.checksummed import read_object
from node.base.storage.disk_budget import (
    COPIES,
    EXPIRED,
    ONLY_COPY,
    OUTPUT,
    OVER_BOUND,
    REPLACED,
    YOUNG_MS,
    Bound,
    Item,
    plan_deletions,
)
from node.undo.deleted import Deleted, naming

KEPT_MS = 14 * 86_400_000
STORE_BYTES_MAX = 5_000_000_000
COPIES_MAX = 2_000
"""Default size of the copies, and their number; above either, builds go, and then the largest project's oldest."""
MOVED, ROUTINE = "-moved", "-routine"
"""Ends of the names of the two kinds that count apart. Only the disk budget bounds the trees that HiveMesh has moved
here.
"""
OVERFILLED_MAX = 2
"""Factor by which all copies may exceed their bounds while the largest project has only those of the last day."""
NAMES_MAX = 1_000
"""Names that the list shows of one copy."""
NAME_PATTERN = r"(\d{13})-(\d+)-(u[a-z2-7]{7})(-moved|-routine)?"
PART_PATTERN = r"(\d{13})-u[a-z2-7]{7}\.part"
RESTORED = "restored"
"""Folder with the paths that ``undo`` has restored, in a file for each id."""
SNAPSHOTS_PATTERN = r"tree-[0-9a-f]{32}|open|unprotected|restored|deleted|checked"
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
        is_budgeted: The disk budget may delete it early, which it may not do to the copies of earlier versions.
        is_older: A later version of each of its files exists.
        newest_bytes: If that holds only for some, the size of the others.
        series: Equal for the files that runs of one command have left in one place.
        is_announced: Only the node deletes it after its term, since it must tell the owner.
        is_screened: It has no logins of a run, or its owner was told of them.
        is_build: All its files are ignored and named like build output, so it goes before other copies.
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
    is_budgeted: bool = False
    is_older: bool = False
    newest_bytes: int = 0
    series: str = ""
    is_announced: bool = False
    is_screened: bool = False
    is_build: bool = False

    @property
    def size_bytes(self) -> int:
        """The size of its files when it was made."""
        return int(os.path.basename(self.folder).split("-")[1])

    @property
    def kind(self) -> str:
        """Its kind in the disk budget. Those of HiveMesh's own commands count apart from those of agents' calls."""
        if self.folder.endswith(MOVED):
            return OUTPUT
        return REPLACED if self.by in ("hivemesh", "you") else COPIES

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
    folders = [one.folder for one in reversed(_stored(store)) if with_routine or one.kind != ROUTINE]
    return list(map(read_copy, folders[:count_max]))


def read_copy(folder: str) -> Copy:
    """Read the copy in one of the store's folders."""
    at_ms, _, id_, *_ = os.path.basename(folder).split("-")
    fields = read_object(f"{folder}/about.json") or {}
    about = {name: value for name, value in fields.items() if name in Copy._fields}
    return Copy(id_, folder, int(at_ms), **about | {"files": tuple(about.get("files", ()))})


def copy_ids(store: str) -> set[str]:
    """Return the ids of the copies that exist."""
    return {stored.id for stored in _stored(store)}


def stored_bytes(store: str) -> int:
    """Add up the sizes of the copies that were not moved here."""
    return sum(stored.size for stored in _stored(store) if stored.kind != MOVED)


def deleted_entry(copy: Copy, reason: str, now_ms: int) -> Deleted:
    """Describe a copy for the list of deleted ones."""
    project = copy.project or ("" if copy.series else os.path.basename(copy.path))
    return Deleted(
        copy.id,
        now_ms,
        copy.at_ms,
        reason,
        copy.kind,
        project,
        copy.what,
        copy.files,
        copy.files_count,
        copy.size_bytes,
    )


def delete_copy(copy: Copy, reason: str, now_ms: int) -> None:
    """Delete a copy, and list it as deleted."""
    with suppress(OSError), naming(os.path.dirname(copy.folder), [deleted_entry(copy, reason, now_ms)]):
        shutil.rmtree(copy.folder, ignore_errors=True)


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
    alike = []
    for stored in _stored(store):
        if stored.id != spared and now_ms - stored.at_ms >= KEPT_MS and not read_copy(stored.folder).is_announced:
            delete_copy(read_copy(stored.folder), EXPIRED, now_ms)
        elif not stored.kind:
            alike.append(stored)
    if kind == MOVED or not (like or size):
        return True
    if sum(stored.size for stored in alike) + size <= space_bytes and len(alike) < COPIES_MAX:
        return True
    new = Item("", COPIES, (like.repository or like.path) if like else "", size, now_ms, ONLY_COPY)
    found = (read_copy(stored.folder) for stored in alike)
    copies = {copy.folder: copy for copy in found if like is None or copy.kind == like.kind}
    items = [new]
    for copy in copies.values():
        at_ms = now_ms if copy.id == spared else copy.at_ms
        items.append(Item(copy.folder, COPIES, copy.repository or copy.path, copy.size_bytes, at_ms, ONLY_COPY))
    bound = Bound((COPIES,), space_bytes, COPIES_MAX, by_project=True)
    builds = [copy for copy in copies.values() if copy.is_build and copy.id != spared]
    repeats = Counter((copy.path, copy.what) for copy in builds)
    # What is deleted again and again is most likely a build indeed.
    for copy in sorted(builds, key=lambda copy: -repeats[copy.path, copy.what]):
        if size <= space_bytes and bound.load(items) > 1:
            delete_copy(copy, OVER_BOUND, now_ms)
            items = [item for item in items if item.key != copy.folder]
    if bound.load([new, *(item for item in items[1:] if item.project == new.project and item.is_young(now_ms))]) > 1:
        return False
    for item, reason in plan_deletions(items, now_ms, [bound]):
        delete_copy(copies[item.key], reason, now_ms)
        items.remove(item)
    # A large project's copies of the last day stay, and must neither push out nor block those of smaller projects.
    return bound.load(items) <= OVERFILLED_MAX
