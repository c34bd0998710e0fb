"""The files that a backup holds, from the table in :mod:`node.base.home.files`. No I/O."""

from __future__ import annotations

import re

from node.base.home.files import CARRY, PARTS, InBackup, Part

NAME_BYTES_MAX = 1_024
"""Bytes of a file's name in a backup, with its folders."""

SAVED_NAMES = tuple(name for part in PARTS if part.in_backup in (InBackup.SAVED, InBackup.ASKED) for name in part.names)
_CARRIED = re.compile(r"carry(?:/(?!\.\.?(?:/|\Z))[^/\0]+)+")


def is_saved(name: str) -> bool:
    """Return whether a backup may have a file of this name; such a name never leads out of the home."""
    if name.startswith(CARRY):
        return (
            len(name.encode(errors="replace")) <= NAME_BYTES_MAX
            and name.isprintable()
            and _CARRIED.fullmatch(name) is not None
        )
    return name in SAVED_NAMES


def part_of(name: str) -> Part | None:
    """Find the part that a file belongs to; None for one that is not in the table."""
    folder = f"{name.partition('/')[0]}/"
    return next((part for key in (name, folder) for part in PARTS if key in part.names), None)


def summary(names: list[str]) -> tuple[list[str], list[str]]:
    """Describe a backup with these files: the parts in it, and the parts left out."""
    found = {part_of(name) for name in names}
    return [part.about for part in PARTS if part in found], [
        part.about for part in PARTS if part.in_backup not in (InBackup.SAVED, InBackup.ASKED) and part.about
    ]
