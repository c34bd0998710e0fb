"""Search of a transcript for the ids of the messages that its session was offered."""

from __future__ import annotations

import os
from collections.abc import Collection

from node.base.system.files import open_plain

ID_CHARS = 8
"""Characters at the start of an id that are searched, because the command prints no more."""
READ_BYTES_MAX = 4 << 20
"""Bytes that one search reads; the next one goes on there."""


def size_of(path: str) -> int:
    """Return the size of a transcript; 0 if it does not exist yet."""
    try:
        return os.stat(path).st_size
    except (OSError, ValueError):
        return 0


def find_ids(path: str, offset: int, ids: Collection[str]) -> tuple[set[str], int]:
    """Search a transcript by its path, as :func:`find_ids_in` does."""
    handle = open_plain(path, follow=True)
    if handle is None:
        return set(), offset
    try:
        return find_ids_in(handle, offset, ids)
    finally:
        os.close(handle)


def find_ids_in(handle: int, offset: int, ids: Collection[str]) -> tuple[set[str], int]:
    """Search an open transcript from an offset; returns the ids in it and the next offset.

    One that has become shorter is searched from its start.
    """
    try:
        offset = offset if offset <= os.fstat(handle).st_size else 0
        data = os.pread(handle, READ_BYTES_MAX, offset)
    except OSError:
        return set(), offset
    return {id_ for id_ in ids if id_[:ID_CHARS].encode() in data}, offset + max(0, len(data) - ID_CHARS + 1)
