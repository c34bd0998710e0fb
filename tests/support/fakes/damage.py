"""Ways in which a database file is spoiled."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path


def overwrite(path: Path, at: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(at)
        file.write(data)


def zero_page(path: Path) -> None:
    """Zero the third page, which in a database is the root of its first table; a smaller file's first."""
    size = path.stat().st_size
    overwrite(path, at := 2 * 4096 * (size > 2 * 4096), bytes(min(4096, size - at)))


USUAL_DAMAGE: dict[str, Callable[[Path], object]] = {
    "truncated": lambda p: os.truncate(p, p.stat().st_size // 2),
    "emptied": lambda p: os.truncate(p, 0),
    "page zeroed": zero_page,
}
"""What a disk, a power cut or a copy does to a file of any kind."""

DAMAGE: dict[str, Callable[[Path], object]] = {
    "first 16 bytes": lambda p: overwrite(p, 0, b"\x00" * 16),
    "first page": lambda p: overwrite(p, 0, os.urandom(4096)),
    "second page": lambda p: overwrite(p, 4096, os.urandom(4096)),
    "middle page": lambda p: overwrite(p, p.stat().st_size // 2 // 4096 * 4096, os.urandom(4096)),
    "truncated to half": lambda p: os.truncate(p, p.stat().st_size // 2),
    "truncated in the header": lambda p: os.truncate(p, 50),
    "text instead": lambda p: p.write_text("not a database\n" * 500),
}
