"""Output log reader: reads a task's log from any offset, also while it grows.

An incomplete last frame is treated as not written yet. Missing output between two segments is reported as a gap, so
that nobody mistakes truncated output for complete output.
"""

from __future__ import annotations

import os
from contextlib import closing
from dataclasses import dataclass

from node.base.system.disk import Descriptor
from node.base.system.open_at import open_file, open_inner
from node.tasks.executor.output_log import (
    HEAD_BYTES,
    PAYLOAD_BYTES_MAX,
    SEGMENT_BYTES_MAX,
    STDERR,
    STDOUT,
    segment_name,
    segment_starts,
)

READ_BYTES = 512 * 1024
"""Number of bytes read at once: several frames, but little enough not to block the event loop."""


@dataclass(frozen=True, slots=True)
class Frame:
    """Output of one stream, at most as long as the reader was told to join."""

    offset: int
    stream: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Gap:
    """Range of offsets whose output is stored nowhere."""

    start: int
    end: int


Piece = Frame | Gap


class _OpenFrame:
    """A frame that still grows by adjacent ones, since many programs write single bytes."""

    __slots__ = ("offset", "parts", "size", "stream")

    def __init__(self, offset: int, stream: int, data: memoryview) -> None:
        self.offset = offset
        self.stream = stream
        self.parts = [data]
        self.size = len(data)


class LogReader:
    """Reads forward through a log.

    Args:
        at: Open task directory, kept open by the caller, or -1 if there is none. The log in it need not exist yet.
        offset: Offset to start at, in payload bytes.
        piece_bytes_max: Largest piece to return; at least a frame, which by default also fits into one message.
    """

    def __init__(self, at: int, offset: int = 0, piece_bytes_max: int = PAYLOAD_BYTES_MAX) -> None:
        self.offset = offset
        self._piece_bytes_max = piece_bytes_max
        self._at = at
        self._fd = -1
        self._start = -1
        self._file_at = 0
        self._payload_at = 0

    def read(self) -> list[Piece]:
        """Read the available output, up to READ_BYTES.

        Returns:
            Frames and gaps in order, with adjacent frames of one stream joined; empty at the present end of the
            log.
        """
        pieces: list[_OpenFrame | Gap] = []
        while not pieces:
            if self._fd < 0 and not self._open_segment(pieces):
                break
            if pieces or self._fd < 0 or self._read_segment(pieces):
                continue
            if not self._has_successor():
                break
            # The writer starts a segment only after the previous one is complete, so nothing more is added to this one.
            if not self._read_segment(pieces):
                self.close()
        return [
            piece if isinstance(piece, Gap) else Frame(piece.offset, piece.stream, b"".join(piece.parts))
            for piece in pieces
        ]

    def read_to(self, end: int) -> list[Piece]:
        """Read on in a complete log that ends at a given offset; missing output at its end is returned as a gap."""
        pieces = self.read()
        if not pieces and self.offset < end:
            pieces = [Gap(self.offset, end)]
            self.offset = end
        return pieces

    def close(self) -> None:
        """Close the open segment."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _open_segment(self, pieces: list[_OpenFrame | Gap]) -> bool:
        """Open the segment that contains the offset, or the next one after a gap."""
        folder = _open_log(self._at)
        if folder < 0:
            return False
        with Descriptor(folder):
            starts = segment_starts(folder)
            before = [start for start in starts if start <= self.offset and start > self._start]
            behind = [start for start in starts if start > self.offset]
            if before:
                return self._open(folder, before[-1])
            if not behind:
                return False
            pieces.append(Gap(self.offset, behind[0]))
            self.offset = behind[0]
            return self._open(folder, behind[0])

    def _open(self, folder: int, start: int) -> bool:
        try:
            self._fd = open_file(folder, segment_name(start))
        except OSError:
            return self._skip_segment(start)
        self._start = self._payload_at = start
        self._file_at = 0
        return True

    def _skip_segment(self, gone: int) -> bool:
        """Skip a segment that was deleted since the directory was listed, or that cannot be opened."""
        self._start = gone
        return True

    def _read_segment(self, pieces: list[_OpenFrame | Gap]) -> bool:
        """Read complete frames of the open segment; returns whether there was one."""
        try:
            data = os.pread(self._fd, READ_BYTES, self._file_at)
        except OSError:
            return False
        view, at = memoryview(data), 0
        while at + HEAD_BYTES <= len(data):
            stream, size = data[at], int.from_bytes(data[at + 1 : at + HEAD_BYTES], "big")
            if (
                stream not in (STDOUT, STDERR)
                or not 0 < size <= PAYLOAD_BYTES_MAX
                or at + HEAD_BYTES + size > len(data)
            ):
                break
            self._take(stream, view[at + HEAD_BYTES : at + HEAD_BYTES + size], pieces)
            at += HEAD_BYTES + size
        self._file_at += at
        return at > 0

    def _take(self, stream: int, payload: memoryview, pieces: list[_OpenFrame | Gap]) -> None:
        """Add the payload of one frame, without the part before the requested offset."""
        skip = max(0, self.offset - self._payload_at)
        self._payload_at += len(payload)
        data = payload[skip:]
        if not data:
            return
        last = pieces[-1] if pieces else None
        if isinstance(last, _OpenFrame) and last.stream == stream and last.size + len(data) <= self._piece_bytes_max:
            last.parts.append(data)
            last.size += len(data)
        else:
            pieces.append(_OpenFrame(self.offset, stream, data))
        self.offset += len(data)

    def _has_successor(self) -> bool:
        return any(start > self._start for start in _starts(self._at))


def _open_log(at: int) -> int:
    """Open the directory of a log; returns -1 if there is none."""
    try:
        return open_inner(at, "log")
    except OSError:
        return -1


def _starts(at: int) -> list[int]:
    folder = _open_log(at)
    if folder < 0:
        return []
    with Descriptor(folder):
        return segment_starts(folder)


def read_tail(at: int, end: int, count_bytes: int) -> bytes:
    """Read the last bytes of both streams from the log in an open folder, which ends at the offset ``end``."""
    tail = b""
    with closing(LogReader(at, max(0, end - count_bytes))) as reader:
        while len(tail) < count_bytes and (pieces := reader.read()):
            tail += b"".join(piece.data for piece in pieces if isinstance(piece, Frame))
    return tail[-count_bytes:]


def log_end(at: int) -> int:
    """Return the offset after the last complete frame of a log; 0 without a log. An overlong last segment counts only
    in part.

    Args:
        at: Open task directory, or -1 if there is none.
    """
    starts = _starts(at)
    if not starts:
        return 0
    with closing(LogReader(at, starts[-1])) as reader:
        for _ in range(2 * SEGMENT_BYTES_MAX // READ_BYTES):
            if not reader.read():
                break
    return reader.offset
