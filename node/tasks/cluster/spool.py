"""Standard input of a cluster's task (``run -i``), which passes through the shared folder.

The gateway writes each piece as a file that is named by its offset; an empty one ends the input. The job deletes a
piece when it has read the next, so the last file tells a restarted gateway how much there is.
"""

from __future__ import annotations

import os
from contextlib import suppress

from node.base.system.open_at import open_inner, overwrite_file, read_file
from node.tasks.executor.command_input import READ_BYTES, CommandInput
from node.tasks.executor.output_log import segment_name, segment_starts

SPOOL = "stdin"
PIECES_MAX = 256
"""Pieces of input, of up to 56 KiB, that wait in the shared folder; further input is not read until the command takes
some.
"""


def spooled(at: int) -> tuple[int, bool, int]:
    """Return the bytes of a task's input so far, whether that is all, and the number of pieces; raises OSError."""
    spool = open_inner(at, SPOOL)
    try:
        if not (starts := segment_starts(spool)):
            return 0, False, 0
        size = os.stat(segment_name(starts[-1]), dir_fd=spool, follow_symlinks=False).st_size
        return starts[-1] + size, not size, len(starts)
    finally:
        os.close(spool)


def add_piece(at: int, offset: int, data: bytes) -> None:
    """Store the piece that follows the last one durably; raises OSError."""
    spool = open_inner(at, SPOOL)
    try:
        with overwrite_file(spool, "new") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.rename("new", segment_name(offset), src_dir_fd=spool, dst_dir_fd=spool)
        os.fsync(spool)
    finally:
        os.close(spool)


class SpooledInput(CommandInput):
    """Copies the pieces to the command; the FIFO only wakes it."""

    def __init__(self, folder: int) -> None:
        super().__init__(folder)
        self._folder = folder
        self._before = ""

    def wake(self) -> None:
        """Look for the next piece as soon as the command has read the last."""
        with suppress(BlockingIOError):
            os.write(self._fifo, b"+")

    def _read_fifo(self) -> None:
        os.read(self._fifo, READ_BYTES)
        with suppress(OSError):
            spool = open_inner(self._folder, SPOOL)
            try:
                if not self._ended and self._taken in segment_starts(spool):
                    self._take(spool, segment_name(self._taken))
            finally:
                os.close(spool)

    def _take(self, spool: int, name: str) -> None:
        data = read_file(spool, name, READ_BYTES)
        if not data and os.stat(name, dir_fd=spool).st_size:  # A failed read must not end the input.
            return
        before, self._before = self._before, name
        self._unwritten += data
        self._taken, self._ended = self._taken + len(data), not data
        self.wake()
        if before:
            os.unlink(before, dir_fd=spool)
