"""Reads the lines of transcripts that may have prose, and remembers where they are, since they are a small part."""

from __future__ import annotations

import os
from array import array
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from node.sessions.transcripts.reader import each_line

REMEMBERED_BYTES_MAX = 16 << 20
"""Memory for the places of lines with prose; further transcripts are read whole for each search."""
_ENTRY_BYTES = 500


@dataclass(frozen=True, slots=True)
class _Places:
    stamp: tuple[int, int, int]
    offsets: array[int]

    @property
    def size_bytes(self) -> int:
        return _ENTRY_BYTES + self.offsets.itemsize * len(self.offsets)


@dataclass(slots=True)
class ProseLines:
    """The offsets of such lines in each file, which hold until it changes. For one thread at a time."""

    _files: dict[str, _Places] = field(default_factory=dict)
    _size_bytes: int = 0

    def read(self, path: str, lacks_prose: Callable[[bytes], bool]) -> Iterator[bytes]:
        """Yield the lines of a file but those that lack prose; raises like ``each_line``."""
        try:
            status = os.stat(path)
        except FileNotFoundError:
            return
        new = _Places((status.st_ino, status.st_size, status.st_ctime_ns), array("Q"))
        old = self._files.get(path)
        if old and old.stamp == new.stamp:
            yield from (line for _, line in each_line(path, old.offsets))
            return
        if not os.access(path, os.R_OK):
            raise PermissionError(path)
        for offset, line in each_line(path):
            if not lacks_prose(line):
                new.offsets.append(offset)
                yield line
        size_bytes = self._size_bytes + new.size_bytes - (old.size_bytes if old else 0)
        # Without any line the file may not have opened, which need not last.
        if new.offsets and size_bytes <= REMEMBERED_BYTES_MAX:
            self._files[path], self._size_bytes = new, size_bytes
