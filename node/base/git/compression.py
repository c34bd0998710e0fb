"""Finds large files that do not shrink, such as archives and images. Git would spend 30 ms on each MB of them."""

from __future__ import annotations

import os
import zlib
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node.base.git.bare import list_loose
from node.base.pieces import LARGE_FILE_BYTES
from node.base.system.files import open_plain

LARGE_BYTES = 1 << 20
"""Size from which a file is sampled."""
UNCOMPRESSED_BYTES_MAX = 128 << 20
"""Size of the files that one step of a snapshot stores as they are although they would shrink."""
NO_COMPRESSION = {"core.looseCompression": "0", "pack.compression": "0"}
_SAMPLES = 16
_SAMPLE_BYTES = 8 << 10
_SHARE_MIN = 0.95


def is_incompressible(path: str | Path) -> bool:
    """Check for a large file whose samples do not shrink. A wrong answer costs only time or space. It blocks."""
    with suppress(OSError):
        size_bytes = os.lstat(path).st_size
        if size_bytes < LARGE_BYTES or (handle := open_plain(path)) is None:
            return False
        try:
            starts = range(0, size_bytes, size_bytes // _SAMPLES)
            samples = b"".join(os.pread(handle, _SAMPLE_BYTES, start) for start in starts)
        finally:
            os.close(handle)
        return len(zlib.compress(samples, 1)) > _SHARE_MIN * len(samples)
    return False


def find_uncompressed(top: Path, paths: Iterable[bytes]) -> set[bytes]:
    """Choose the files that a snapshot stores as they are. It blocks.

    Those are also the large ones that would shrink: an edit travels in pieces, for which they are read again.
    """
    chosen, left_bytes = set(), UNCOMPRESSED_BYTES_MAX
    for path in paths:
        with suppress(OSError):
            size_bytes = os.lstat(file := top / os.fsdecode(path)).st_size
            if is_incompressible(file):
                chosen.add(path)
            elif LARGE_FILE_BYTES <= size_bytes <= left_bytes:
                chosen.add(path)
                left_bytes -= size_bytes
    return chosen


def has_mostly_incompressible(repository: Path) -> bool:
    """Check whether nearly all bytes of a snapshot's new objects are of files that do not shrink. It blocks."""
    all_bytes = stored_bytes = 0
    for file in list_loose(repository).values():
        with suppress(OSError):
            found = file.stat()
            if found.st_nlink > 1:  # An earlier snapshot has it too.
                continue
            all_bytes += found.st_size
            if is_incompressible(file) and _begins_uncompressed(file):
                stored_bytes += found.st_size
    return stored_bytes > _SHARE_MIN * all_bytes


def _begins_uncompressed(file: Path) -> bool:
    """Read the type of the first block after zlib's two bytes (RFC 1951, 3.2.3)."""
    with file.open("rb") as content:
        return content.read(3)[2] & 0b110 == 0
