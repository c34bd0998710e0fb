"""Log of a task's output: the bytes of both streams in the order of arrival, in a folder of segment files.

A segment is named by the offset at which it starts (``%016x``), and contains frames: ``[stream 1][length 4][payload]``.
An offset counts payload bytes of both streams. A difference between the end of a segment and the name of the next is a
gap: output that was cut at the log's size limit, or lost because the disk was full. The requester stores the output
that it followed in the same format.

A task can access its own log and replace any part of it. So all files are opened with ``open_at``, and files that were
changed count as lost.

An executor imports this module while a user waits for the command to start, so it imports little; the reader is in
``output_reader``.
"""

from __future__ import annotations

import os

from mesh.base.disk import sync_to_disk
from node.base.system.open_at import open_file, open_inner
from node.tasks.executor.limits import is_short

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

STDOUT = 1
STDERR = 2
HEAD_BYTES = 5
PAYLOAD_BYTES_MAX = 48 * 1024
"""Largest payload of one frame in a log; longer output is split into several frames."""
# Larger frames would cost less processor time for each byte, but released versions refuse them.
FRAME_BYTES_MAX = HEAD_BYTES + PAYLOAD_BYTES_MAX
"""Largest frame in a log, with its header; reading stops at a frame that states more."""
SEGMENT_BYTES_MAX = 8 << 20
"""Largest segment file of a log; the next output starts a new one. Logs with a low size limit have smaller segments."""
SEGMENTS_OF_LIMIT = 16
LOG_BYTES_MIN = (SEGMENTS_OF_LIMIT + 1) * FRAME_BYTES_MAX
"""Smallest size limit of a log, so that a beginning and an end can be kept; a lower limit counts as this one."""
SEGMENTS_MAX = 64
"""Segment files of one log; with more, the middle of the log is cut. A worker that reports more gaps than this, plus
one for each 48 KiB that it sent, loses its connection; the next connection continues after the stored output.
"""
LISTED_MAX = 1_024
"""Names read from the folder of a log, which a task may have filled with files; output in further segments is not
shown.
"""
NAME_CHARS = 16
OVERRUN_BYTES_MAX = 8 << 20
"""Excess over the size limit at which even output that a caller needs is cut. It takes what is left in the pipes of an
ended command."""
FREE_BYTES_MIN = 4 * SEGMENT_BYTES_MAX
"""Free disk space below which the log of a task with a caller counts as full."""


def segment_starts(at: int) -> list[int]:
    """List the offsets at which a log's segments start, sorted, from the first LISTED_MAX names in its folder.

    Args:
        at: Descriptor of the log's folder.
    """
    starts = []
    try:
        with os.scandir(at) as entries:
            for _, entry in zip(range(LISTED_MAX), entries, strict=False):
                if _is_segment(entry.name):
                    starts.append(int(entry.name, 16))
    except OSError:
        return []
    return sorted(starts)


def _is_segment(name: str) -> bool:
    return len(name) == NAME_CHARS and all(c in "0123456789abcdef" for c in name)


def segment_name(start: int) -> str:
    """Return the file name of the segment that starts at an offset."""
    return f"{start:0{NAME_CHARS}x}"


def whole_frames(data: bytes) -> tuple[int, int]:
    """Measure the complete frames at the start of a segment.

    Args:
        data: Content of the segment; the last frame may be incomplete.

    Returns:
        Size of the complete frames, and size of their payload.
    """
    at = payload = 0
    while at + HEAD_BYTES <= len(data):
        size = int.from_bytes(data[at + 1 : at + HEAD_BYTES], "big")
        if data[at] not in (STDOUT, STDERR) or not 0 < size <= PAYLOAD_BYTES_MAX or at + HEAD_BYTES + size > len(data):
            break
        at += HEAD_BYTES + size
        payload += size
    return at, payload


class LogWriter:
    """Appends output to a log; above the size limit, its beginning and its end are kept.

    Output that cannot be written, on a full disk or after the task has tampered with the log, is counted and leaves a
    gap, so that the program that prints is not blocked. Output that the task's caller still needs is not cut: then
    :meth:`has_room` tells the producer to wait.

    Args:
        at: Descriptor of the folder that contains ``log``, kept open by the caller. ``log`` is made on the first
            append; an existing log is continued after its last complete frame.
        bytes_max: Size of all segments together, including frame headers; at least LOG_BYTES_MIN, and at most
            that of SEGMENTS_MAX full segments.
        raises: Error numbers that an append raises instead, for a writer that can get the output again.
        needed_start: Returns the offset from which the caller needs the output, or None without a caller.

    Raises:
        OSError: ``log`` exists but is not a log.
    """

    def __init__(
        self,
        at: int,
        bytes_max: int,
        raises: tuple[int, ...] = (),
        needed_start: Callable[[], int | None] = lambda: None,
    ) -> None:
        self._raises = raises
        self._needed_start = needed_start
        self._waits_for_caller = False
        self.end = 0
        self.lost_bytes = 0
        self.cut_bytes = 0
        self._at = at
        self._folder = -1
        self._bytes_max = min(max(LOG_BYTES_MIN, bytes_max), SEGMENTS_MAX * SEGMENT_BYTES_MAX)
        self._segment_bytes = max(FRAME_BYTES_MAX, min(SEGMENT_BYTES_MAX, bytes_max // SEGMENTS_OF_LIMIT))
        self._fd = -1
        self._segments: list[list[int]] = []
        self._total_bytes = 0
        self._head_count: int | None = None
        self._continue()

    def _continue(self) -> None:
        """Open an existing log, and remove a frame that a crash left incomplete."""
        try:
            self._folder = open_inner(self._at, "log")
        except FileNotFoundError:
            return
        try:
            self._take_up(segment_starts(self._folder))
        except BaseException:
            self.close()
            raise

    def _take_up(self, starts: list[int]) -> None:
        if not starts:
            return
        for start in starts:
            size = os.stat(segment_name(start), dir_fd=self._folder, follow_symlinks=False).st_size
            self._segments.append([start, size])
            self._total_bytes += size
        self._fd = open_file(self._folder, segment_name(starts[-1]), os.O_RDWR | os.O_APPEND)
        content = os.pread(self._fd, SEGMENT_BYTES_MAX, 0)
        kept, payload = whole_frames(content)
        os.ftruncate(self._fd, kept)
        self._total_bytes += kept - self._segments[-1][1]
        self._segments[-1][1] = kept
        self.end = starts[-1] + payload

    def has_room(self) -> bool:
        """Return False while the log is full and its caller needs the output that would be cut next."""
        if self._waits_for_caller:
            self._make_room()
        return not self._waits_for_caller

    def append(self, stream: int, payload: bytes) -> None:
        """Append the output of a stream.

        Args:
            stream: 1 or 2.
            payload: Any number of bytes; more than 48 KiB become several frames.
        """
        for at in range(0, len(payload), PAYLOAD_BYTES_MAX):
            self._append_frame(stream, memoryview(payload)[at : at + PAYLOAD_BYTES_MAX])

    def _append_frame(self, stream: int, payload: memoryview) -> None:
        frame = bytes((stream,)) + len(payload).to_bytes(4, "big") + payload
        try:
            self._roll_for(len(frame))
            self._write_whole(frame)
        except OSError as error:
            if error.errno in self._raises:
                raise
            self.lost_bytes += len(payload)
            self._leave()
            self._drop_empty()
        self.end += len(payload)

    def _write_whole(self, frame: bytes) -> None:
        """Write a complete frame or nothing."""
        kept = self._segments[-1][1]
        try:
            written = os.write(self._fd, frame)
            while written < len(frame):
                written += os.write(self._fd, frame[written:])
        except OSError:
            os.ftruncate(self._fd, kept)
            raise
        self._segments[-1][1] = kept + len(frame)
        self._total_bytes += len(frame)

    def _roll_for(self, frame_bytes: int) -> None:
        """Start a new segment if the present one is full or missing."""
        if self._fd >= 0 and self._segments[-1][1] + frame_bytes <= self._segment_bytes:
            return
        self._start_writeback()
        self._leave()
        if self._folder < 0:
            self._make_folder()
        self._make_room()
        # Always make a new file: an existing one was made by the task, and may be a hard link to any file.
        flags = os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_EXCL
        self._fd = open_file(self._folder, segment_name(self.end), flags)
        self._segments.append([self.end, 0])

    def _start_writeback(self) -> None:
        """Let Linux begin to write a full segment to disk, without waiting, so that :meth:`sync` has little left."""
        # Once the log is cut, most segments are deleted soon, and deleting one would wait for its write.
        if self._fd >= 0 and not self.cut_bytes and hasattr(os, "posix_fadvise"):
            try:
                os.posix_fadvise(self._fd, 0, 0, os.POSIX_FADV_DONTNEED)
            except OSError:
                return

    def _make_folder(self) -> None:
        try:
            self._folder = open_inner(self._at, "log")
        except FileNotFoundError:
            os.mkdir("log", 0o700, dir_fd=self._at)
            self._folder = open_inner(self._at, "log")

    def _leave(self) -> None:
        """Close the present segment, so that the next frame starts a new one."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def _drop_empty(self) -> None:
        """Delete a segment that stayed empty because the disk was full, so that further output does not leave many of
        them.
        """
        if self._segments and self._segments[-1][1] == 0:
            start, _ = self._segments.pop()
            self._remove(start)

    def _remove(self, start: int) -> None:
        try:
            os.unlink(segment_name(start), dir_fd=self._folder)
        except OSError:
            return

    def _make_room(self) -> None:
        """Delete segments from the middle, the oldest first, until there is room for one more in size and number."""
        self._waits_for_caller = False
        needed = self._needed_start()
        bytes_max = self._bytes_max
        if needed is not None and is_short(self._folder, FREE_BYTES_MIN):
            bytes_max = min(bytes_max, self._total_bytes)
        while self._total_bytes + self._segment_bytes > bytes_max or len(self._segments) >= SEGMENTS_MAX:
            place = self._first_behind_head(bytes_max)
            if place is None:
                return
            is_last = place == len(self._segments) - 1
            # A reader cannot pass lost output at the log's end, so waiting for that would never end.
            if is_last and (needed is not None or self._fd >= 0):
                return
            following = self.end if is_last else self._segments[place + 1][0]
            if needed is not None and needed < following and self._total_bytes < bytes_max + OVERRUN_BYTES_MAX:
                self._waits_for_caller = True
                return
            start, size = self._segments.pop(place)
            self._remove(start)
            self._total_bytes -= size
            self.cut_bytes += following - start

    def _first_behind_head(self, bytes_max: int) -> int | None:
        """Return the index of the first segment after the log's head, which takes half of the size limit.

        The head is fixed at the first cut; otherwise a short segment after the gap could later count as part of it.
        """
        if self._head_count is None:
            total = 0
            for place, (_, size) in enumerate(self._segments):
                total += size
                if total > bytes_max // 2:
                    self._head_count = place
                    break
        if self._head_count is None and len(self._segments) >= SEGMENTS_MAX:
            self._head_count = SEGMENTS_MAX // 2
        if self._head_count is None or self._head_count >= len(self._segments):
            return None
        return self._head_count

    def skip_to(self, offset: int) -> None:
        """Leave a gap up to an offset; an offset before the end of the log changes nothing."""
        if offset > self.end:
            self._leave()
            self.end = offset

    def sync(self) -> None:
        """Write everything appended so far durably to disk.

        Raises:
            OSError: The disk failed.
        """
        if not self._segments or self._folder < 0:
            return
        for start, _ in self._segments:
            try:
                fd = open_file(self._folder, segment_name(start))
            except OSError:
                continue
            try:
                sync_to_disk(fd)
            finally:
                os.close(fd)
        sync_to_disk(self._folder)

    def close(self) -> None:
        """Close the log; a second call does nothing, and the next append opens it again."""
        self._leave()
        if self._folder >= 0:
            os.close(self._folder)
            self._folder = -1
