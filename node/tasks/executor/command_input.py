"""Standard input of a command that gets it from the requester (``run -i``): copies it from the node to the command.

The node writes frames into the FIFO ``input`` of the task's folder: ``[offset 8][length 2][data]``. A frame without
data ends the input. The system writes a frame of this size completely or not at all, so a node that is killed leaves no
part of one. The next node may send bytes again that are still in the FIFO; the executor skips what it already has. So
no byte is lost or repeated while the executor runs, and none is on disk.

The file ``taken`` has the number of bytes that the executor has read from the FIFO, doubled, and plus 1 if the command
gets no more.

An executor imports this module at its start, so it imports little.
"""

from __future__ import annotations

import os
import select
import time
from collections.abc import Iterator

from node.base.system.open_at import open_fifo, open_file, read_file
from node.base.system.processes import LINUX
from node.tasks.executor.pipes import widen

FRAME_BYTES_MAX = min(4096, select.PIPE_BUF)
HEAD_BYTES = 10
DATA_BYTES_MAX = FRAME_BYTES_MAX - HEAD_BYTES
READ_BYTES = 256 * 1024
GATHER_S = 0.001 if LINUX else 0.0
"""Pause after a read of full frames, so that the node does not wake this process for each. It needs a wide FIFO."""
COUNT_BYTES = 8


def input_frames(offset: int, data: bytes) -> Iterator[bytes]:
    """Split input into frames; empty data gives the frame that ends the input.

    Args:
        offset: Bytes of input before this data.
        data: Any number of bytes.
    """
    for at in range(0, len(data) or 1, DATA_BYTES_MAX):
        part = data[at : at + DATA_BYTES_MAX]
        yield (offset + at).to_bytes(8, "big") + len(part).to_bytes(2, "big") + part


def read_taken(at: int) -> tuple[int, bool] | None:
    """Read how much input the executor has, and whether the command gets no more; None if the executor does not take
    input yet.

    Args:
        at: Descriptor of the task's folder.
    """
    found = read_file(at, "taken", COUNT_BYTES)
    count = int.from_bytes(found, "big")
    return (count >> 1, bool(count & 1)) if found else None


class CommandInput:
    """Copies input from the FIFO of the node to the pipe of the command.

    Args:
        folder: Descriptor of the task's folder, which contains ``input``.
    """

    def __init__(self, folder: int) -> None:
        self._fifo = open_fifo(folder, "input", os.O_RDWR)
        widen(self._fifo)
        self._count = open_file(folder, "taken", os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        self._poll = select.poll()
        self._pipe = -1
        self._taken = 0
        self._ended = False
        self._frames = b""
        self._last_read_bytes = 0
        self._unwritten = b""
        self._publish()

    def open(self, poll: select.poll) -> int:
        """Open the pipe of the command and watch both ends.

        Args:
            poll: Calls of :meth:`handle` follow its events.

        Returns:
            The reading end, which the caller closes.
        """
        self._poll = poll
        reading, self._pipe = os.pipe()
        os.set_blocking(self._pipe, False)
        widen(self._pipe)
        self._watch()
        return reading

    def _watch(self) -> None:
        """Wait for the command as long as it has not read everything, otherwise for more input."""
        self._poll.register(self._fifo, 0 if self._unwritten else select.POLLIN)
        if self._pipe >= 0:
            self._poll.register(self._pipe, select.POLLOUT if self._unwritten else 0)

    def handle(self, fd: int, events: int) -> bool:
        """Handle an event of the poll; returns False if the descriptor belongs to something else."""
        if fd not in (self._fifo, self._pipe):
            return False
        if fd == self._fifo:
            self._read_fifo()
        elif events & select.POLLERR:
            self._close_pipe()
        self._write_pipe()
        self._watch()
        return True

    def _read_fifo(self) -> None:
        """Read frames and keep the new part of each. After the end of the input, or when the command has closed it,
        everything is discarded.
        """
        if FRAME_BYTES_MAX <= self._last_read_bytes < READ_BYTES:
            time.sleep(GATHER_S)
        read = os.read(self._fifo, READ_BYTES)
        self._last_read_bytes = len(read)
        data, at = self._frames + read, 0
        fresh = []
        while len(data) - at >= HEAD_BYTES:
            offset, size = (
                int.from_bytes(data[at : at + 8], "big"),
                int.from_bytes(data[at + 8 : at + HEAD_BYTES], "big"),
            )
            if len(data) - at < HEAD_BYTES + size:
                break
            at += HEAD_BYTES + size
            if offset <= self._taken <= offset + size and not self._ended:
                fresh.append(data[at - size + self._taken - offset : at])
                self._taken = offset + size
                self._ended = not size
        self._frames = data[at:]
        self._unwritten += b"".join(fresh)
        self._publish()

    def _write_pipe(self) -> None:
        if self._pipe < 0:
            self._unwritten = b""
            return
        try:
            if self._unwritten:
                self._unwritten = self._unwritten[os.write(self._pipe, self._unwritten) :]
        except BlockingIOError:
            return
        except OSError:
            self._close_pipe()
        if self._ended and not self._unwritten:
            self._close_pipe()

    def _close_pipe(self) -> None:
        """End the command's input: everything was written, or the command has closed it."""
        if self._pipe >= 0:
            self._poll.unregister(self._pipe)
            os.close(self._pipe)
        self._pipe, self._unwritten, self._ended = -1, b"", True
        self._publish()

    def _publish(self) -> None:
        os.pwrite(self._count, (self._taken * 2 + self._ended).to_bytes(COUNT_BYTES, "big"), 0)

    def close(self) -> None:
        """Stop copying when the command has ended."""
        self._close_pipe()
        self._poll.unregister(self._fifo)
