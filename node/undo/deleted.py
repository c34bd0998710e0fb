"""The list of deleted copies, for ``status`` and ``self disk --deleted``.

Hooks and the node append to it, so it is a file of JSON lines for each day, in the store's folder ``deleted``.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from node.base.storage.disk_budget import DAY_MS
from node.base.system.disk import make_folders, read_start
from node.base.system.fast_json import dumps, loads

DELETED = "deleted"
LISTED_D = 90
"""Days for which a deleted copy stays on the list."""
NAMED_MAX = 3
"""Files of one copy that the list names; it counts the others."""
_DAY_BYTES_MAX = 1 << 30


class Deleted(NamedTuple):
    """A deleted copy, or a deleted part of one.

    Attributes:
        id: Its id in ``undo``, or that of a task. Empty for snapshots of calls that destroyed nothing.
        at_ms: When it was deleted.
        reason: One of those of :mod:`node.base.storage.disk_budget`.
        what: The command or event for which it was made.
    """

    id: str
    at_ms: int
    saved_ms: int
    reason: str
    kind: str
    project: str
    what: str
    files: Sequence[str]
    files_count: int
    size_bytes: int


def deleted_part(whole: Deleted, sizes: Mapping[str, int]) -> Deleted:
    """Narrow the entry of a copy to some of its files, which are given with their sizes."""
    files = sorted(sizes, key=lambda name: -sizes[name])
    return whole._replace(files=files, files_count=len(files), size_bytes=sum(sizes.values()))


@contextmanager
def naming(store: str, entries: Sequence[Deleted]) -> Iterator[None]:
    """List some copies that the block deletes: before it, so that a crash hides none, or on a full disk after it.

    Raises:
        OSError: They were deleted, and still cannot be listed.
    """
    try:
        _append(store, entries)
    except OSError:
        yield
        _append(store, entries)
    else:
        yield


def _append(store: str, entries: Sequence[Deleted]) -> None:
    if not entries:
        return
    make_folders(f"{store}/{DELETED}", durable=False)
    lines = [dumps(entry._replace(files=list(entry.files[:NAMED_MAX]))._asdict()) for entry in entries]
    path = f"{store}/{DELETED}/{entries[0].at_ms // DAY_MS}"
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600), "ab") as file:
        # A line that a full disk has cut must not take the next one with it.
        file.write("".join(f"\n{line}" for line in lines).encode())


def _days(store: str) -> list[int]:
    try:
        return sorted(int(name) for name in os.listdir(f"{store}/{DELETED}") if name.isdecimal())
    except (FileNotFoundError, NotADirectoryError):
        return []


def list_deleted(store: str, since_ms: int = 0) -> list[Deleted]:
    """List what was deleted after some time, oldest first."""
    entries = []
    for day in _days(store):
        if day < since_ms // DAY_MS:
            continue
        for line in (read_start(f"{store}/{DELETED}/{day}", _DAY_BYTES_MAX) or b"").split(b"\n"):
            with suppress(ValueError, TypeError):
                entry = Deleted(**loads(line or b"0"))
                if entry.at_ms > since_ms:
                    entries.append(entry)
    return entries


def forget_old(store: str, now_ms: int) -> None:
    """Drop the days that are no longer listed."""
    for day in _days(store):
        if day < now_ms // DAY_MS - LISTED_D:
            with suppress(OSError):
                os.unlink(f"{store}/{DELETED}/{day}")


def seen_ms(store: str) -> int:
    """Return the time at which a person last read the list, or 0."""
    text = read_start(f"{store}/{DELETED}/seen", 20) or b""
    return int(text) if text.isdigit() else 0


def mark_seen(store: str, now_ms: int) -> None:
    """Note that a person has read the list; if that fails, ``status`` goes on naming its entries."""
    with suppress(OSError), open(f"{store}/{DELETED}/seen", "w") as file:
        file.write(str(now_ms))
