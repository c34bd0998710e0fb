"""Reads the file states from an index that this node's own git wrote (gitformat-index, version 2).

Git records change times in nanoseconds, but usually compares only the seconds.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from typing import NamedTuple

SUBMODULE_MODE = 0o160000
_HEADER = struct.Struct(">4sII")
_STAT = struct.Struct(">II12xII8xI")
_FIELD_MAX = (1 << 32) - 1


class FileState(NamedTuple):
    """A file as it was when git wrote it."""

    changed_s: int
    changed_ns: int
    inode: int
    mode: int
    size: int

    def matches(self, found: os.stat_result) -> bool:
        """Check that a file is untouched. Unlike the modification time, no program can set the change time."""
        return (
            found.st_ctime_ns == self.changed_s * 1_000_000_000 + self.changed_ns
            and found.st_ino & _FIELD_MAX == self.inode
            and found.st_size & _FIELD_MAX == self.size
        )


def read_index(index: Path, *, id_bytes: int) -> dict[str, FileState]:
    """Return the states of an index's files by path.

    Raises:
        OSError: The index cannot be read.
        ValueError: It is cut off, or has another version.
    """
    data, at, files = index.read_bytes(), _HEADER.size, {}
    if len(data) < at or (header := _HEADER.unpack_from(data))[:2] != (b"DIRC", 2):
        raise ValueError("not an index of version 2")
    for _ in range(header[2]):
        start = at + _STAT.size + id_bytes + 2
        end = data.index(b"\0", start)
        files[os.fsdecode(data[start:end])] = FileState(*_STAT.unpack_from(data, at))
        at += (end - at + 8) & ~7
    return files
