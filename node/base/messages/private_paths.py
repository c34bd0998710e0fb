"""The field of a task's offer that lists its private files and folders, since a commit holds no such modes.

Each path has a *mask*: the rights that group and others lack, as in a umask. So the field can only take rights away.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

PRIVATE_PATHS_BYTES_MAX = 16_384
"""Bytes of the paths of a tree's private files and folders together; further ones get the usual modes."""
USUAL_UMASK = 0o022
SHARED_RIGHTS = 0o055
"""The rights that a checkout gives to group and others."""


def pack_masks(masks: Mapping[str, int], bytes_max: int) -> tuple[bytes, list[str]]:
    """Return the field with as many paths as fit, in their order, and the paths that are left out."""
    packed = b""
    left_out = []
    for path, mask in masks.items():
        entry = bytes([mask]) + os.fsencode(path) + b"\0"
        if len(packed) + len(entry) <= min(bytes_max, PRIVATE_PATHS_BYTES_MAX):
            packed += entry
        else:
            left_out.append(path)
    return packed, left_out


def unpack_masks(packed: bytes) -> dict[str, int]:
    """Return the mask of each path in the field; the paths are not checked."""
    return {os.fsdecode(entry[1:]): entry[0] & SHARED_RIGHTS for entry in packed.split(b"\0") if entry}
