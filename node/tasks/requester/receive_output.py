"""Output and result receiver: stores a task's output in its log and its result in a file, as the worker sends them.

After a lost link or a restart both continue from the last stored byte.
"""

from __future__ import annotations

import os

import trio

from mesh.base.disk import sync_to_disk
from mesh.base.errors import PeerFault
from node.base.messages.tasks import Output, OutputGap
from node.base.messages.transfer import RESULT_BYTES_MAX, ResultChunk
from node.base.system.open_at import open_file
from node.tasks.executor.output_log import FRAME_BYTES_MAX, SEGMENTS_MAX, LogWriter

FLUSH_BYTES = 4 << 20
"""Interval at which a growing result file is flushed to disk. After a power cut only the part behind the last flush is
downloaded again.
"""


class OutputReceiver:
    """Stores the output of one task that arrives on one channel.

    Args:
        log: Output log; the channel was asked to begin at the log's end.
    """

    def __init__(self, log: LogWriter) -> None:
        self._log = log
        self._gaps = 0
        self._received_bytes = 0

    def take_untrusted(self, message: Output | OutputGap) -> None:
        """Store the new part of a message.

        A valid log has at most SEGMENTS_MAX gaps, and one more for each segment that is dropped while it is read.
        So that many are accepted, and only where the worker reports a gap.

        Args:
            message: Message as received.

        Raises:
            PeerFault: Output is missing without a reported gap, or there are more gaps than a log can have.
        """
        start = message.start if isinstance(message, OutputGap) else message.offset
        if start > self._log.end:
            raise PeerFault("the other machine left out part of the output without reporting it")
        if isinstance(message, OutputGap):
            self._take_gap(message)
            return
        fresh = message.data[self._log.end - message.offset :]
        if fresh:
            self._received_bytes += len(fresh)
            self._log.append(message.stream, fresh)

    def _take_gap(self, gap: OutputGap) -> None:
        if gap.end <= self._log.end:
            return
        self._gaps += 1
        if self._gaps > SEGMENTS_MAX + self._received_bytes // FRAME_BYTES_MAX:
            raise PeerFault("the other machine reported more gaps in the output than a log can have")
        self._log.skip_to(gap.end)


class ResultDownload:
    """Download of a task's result into the file ``result`` of the task's directory.

    After a power cut the end of the file may be lost. So a resumed download restarts at the last flushed position
    before the file's end.

    Args:
        at: Open directory of the task, kept open by the caller.

    Raises:
        OSError: ``result`` is not a regular file.
    """

    def __init__(self, at: int) -> None:
        self.end = 0
        self._at = at
        self._fd = -1
        try:
            self._open(0)
        except FileNotFoundError:
            return
        size = os.fstat(self._fd).st_size
        self.end = max(0, size - 1) // FLUSH_BYTES * FLUSH_BYTES
        os.ftruncate(self._fd, self.end)

    def _open(self, flags: int) -> None:
        self._fd = open_file(self._at, "result", os.O_RDWR | os.O_APPEND | flags)

    async def take_untrusted(self, chunk: ResultChunk) -> None:
        """Store the new part of a chunk.

        Args:
            chunk: Chunk as received.

        Raises:
            PeerFault: Bytes are missing before the chunk, or the result is larger than allowed.
            OSError: The chunk could not be written.
        """
        if chunk.offset > self.end:
            raise PeerFault("the other machine left out part of the result")
        fresh = memoryview(chunk.data)[self.end - chunk.offset :]
        if self.end + len(fresh) > RESULT_BYTES_MAX:
            raise PeerFault("the other machine sent a result that is larger than allowed")
        if self._fd < 0 and fresh:
            self._open(os.O_CREAT | os.O_EXCL)
        while fresh:
            written = os.write(self._fd, fresh[: FLUSH_BYTES - self.end % FLUSH_BYTES])
            self.end += written
            fresh = fresh[written:]
            if self.end % FLUSH_BYTES == 0:
                await self.sync()

    async def sync(self) -> None:
        """Wait until everything received is on the disk.

        Raises:
            OSError: The file could not be flushed.
        """
        if self._fd >= 0:
            await trio.to_thread.run_sync(sync_to_disk, self._fd)

    def close(self) -> None:
        """Close the file."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1
