"""Free disk space, which is checked before large files are written, and a reserve for a start on a full disk."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

DISK_WARN_BYTES = 1 << 30
DISK_FREE_BYTES_MIN = 200 * 1_000_000
"""Free space below which no new task is accepted; running tasks continue."""
RESERVE = "run/reserve"
"""File in the data folder that holds the space which a node needs to start, and to answer ``self disk``."""
RESERVE_BYTES = 2 << 20
RESERVE_STARTS = 4
"""Starts for which it lasts, since whatever filled the disk may take each freed part too."""
FreeBytes = Callable[[Path], int]
"""Returns the free bytes of the file system of a directory."""


def free_bytes(path: Path) -> int:
    """Return the bytes that this user can still write to the file system of a directory."""
    import shutil

    return shutil.disk_usage(path).free


def keep_reserve(data_dir: Path) -> None:
    """Fill the reserve if the disk has room."""
    with suppress(OSError), (data_dir / RESERVE).open("ab") as reserve:
        missing_bytes = RESERVE_BYTES - reserve.tell()
        if missing_bytes > 0 and free_bytes(data_dir) > DISK_FREE_BYTES_MIN:
            reserve.write(os.urandom(missing_bytes))  # A file system may compress zeros.


def use_reserve(data_dir: Path) -> None:
    """Free a part of the reserve if the disk is full."""
    with suppress(OSError):
        if free_bytes(data_dir) < RESERVE_BYTES:
            left_bytes = (data_dir / RESERVE).stat().st_size - RESERVE_BYTES // RESERVE_STARTS
            os.truncate(data_dir / RESERVE, max(0, left_bytes))
