"""Finds a work tree again after it was renamed."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from node.tasks.state.result import COUNT_MAX


def folder_mark(folder: Path) -> int:
    """Return a number that a folder keeps when it is renamed; 0 if it cannot be read."""
    try:
        return folder.stat().st_ino % COUNT_MAX
    except OSError:
        return 0


def find_renamed(before: Path, mark: int) -> Path | None:
    """Find the folder with a :func:`folder_mark` beside the place where it was."""
    with suppress(OSError):
        return next((path for path in before.parent.iterdir() if mark and folder_mark(path) == mark), None)
    return None
