"""Cuts large files into content-defined pieces. An edit, also an insertion, changes only the pieces around it."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Iterator
from typing import IO, Generic, TypeVar

from mesh.base.recent import put_newest

LARGE_FILE_BYTES = 4 << 20
"""Size from which a file travels in pieces."""
PIECE_BYTES = 64 << 10
"""Usual size of a piece; each has between a quarter and four times as many bytes."""
SEARCHED_BYTES = 256 << 10
"""The same for a search, which also reads the start of the next piece."""
RESULTS_MAX = 20_000
"""Pieces for which one search remembers its result; older ones are searched again."""
_Result = TypeVar("_Result")


def cut(file: IO[bytes]) -> Iterator[bytes]:
    """Read a file piece by piece. It blocks."""
    from pyfastcdc import FastCDC

    for chunk in FastCDC(PIECE_BYTES).cut_stream(file):
        yield bytes(chunk.data)


def piece_id(piece: bytes | memoryview) -> bytes:
    """Return the id by which two machines compare a piece."""
    return hashlib.sha256(piece).digest()[:16]


class PieceSearch(Generic[_Result]):
    """A search that reads only the pieces that are new to it.

    Args:
        search: Searches some bytes; its result depends on nothing else.
        overlap_bytes: Length of the longest finding, which so is found across a boundary too.
    """

    def __init__(self, search: Callable[[bytes], _Result], overlap_bytes: int) -> None:
        self._search = search
        self._overlap_bytes = overlap_bytes
        self._results: dict[bytes, _Result] = {}
        self._lock = threading.Lock()

    def results(self, content: bytes) -> Iterator[_Result]:
        """Yield the result for each piece. It blocks."""
        if len(content) <= 4 * SEARCHED_BYTES:
            yield self._search(content)
            return
        from pyfastcdc import FastCDC

        for chunk in FastCDC(SEARCHED_BYTES).cut_buf(content):
            window = content[chunk.offset : chunk.offset + chunk.length + self._overlap_bytes]
            key = piece_id(window)
            with self._lock:
                result = self._results[key] if key in self._results else self._search(window)
                put_newest(self._results, key, result, RESULTS_MAX)
            yield result
