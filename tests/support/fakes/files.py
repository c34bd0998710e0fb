"""Reads the files of a running node, which may delete some of them meanwhile."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def at_rest(folder: Path) -> bytes:
    """Return the bytes of all files below a directory."""
    found = []
    for path in sorted(Path(place, name) for place, _, names in os.walk(folder) for name in names):
        with suppress(FileNotFoundError):
            found.append(path.read_bytes() if path.is_file() else b"")
    assert found, f"no files in {folder}"
    return b"".join(found)
