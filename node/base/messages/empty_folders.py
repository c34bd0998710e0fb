"""The field of a task's offer that lists the empty folders of its tree, which a commit cannot hold."""

from __future__ import annotations

from collections.abc import Sequence

EMPTY_FOLDERS_BYTES_MAX = 4_096
"""Bytes of the paths of a tree's empty folders together; further folders are not created, and a note names them."""


def pack_folders(folders: Sequence[bytes], bytes_max: int) -> tuple[bytes, list[bytes]]:
    """Return the field with as many folders as fit, the shortest paths first, and the folders that are left out."""
    packed = b""
    left_out = []
    for folder in sorted(folders, key=len):
        if len(packed) + len(folder) < min(bytes_max, EMPTY_FOLDERS_BYTES_MAX):
            packed += folder + b"\0"
        else:
            left_out.append(folder)
    return packed, left_out


def unpack_folders(packed: bytes) -> list[bytes]:
    """List the paths in the field; they are not checked."""
    return packed.split(b"\0")[:-1]
