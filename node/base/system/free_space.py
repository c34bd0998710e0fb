"""Free disk space, which is checked before large files are written."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

DISK_WARN_BYTES = 1 << 30
DISK_FREE_BYTES_MIN = 200 * 1_000_000
"""Free space below which no new task is accepted; running tasks continue."""
FreeBytes = Callable[[Path], int]
"""Returns the free bytes of the file system of a directory."""


def free_bytes(path: Path) -> int:
    """Return the bytes that this user can still write to the file system of a directory."""
    import shutil

    return shutil.disk_usage(path).free
