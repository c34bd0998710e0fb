"""Notices that a program writes to its terminal, by Linux's inotify, without tmux and without reading the output.

tmux's control mode would report it too, but a server can crash with all its panes while such a client connects (tmux
pull requests 4980 and 5004), and it stops a program whose output that client does not take.
"""

from __future__ import annotations

import ctypes
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import trio

_IN_MODIFY = 0x2
_EVENT_BYTES_MAX = 1 << 18
"""Size of the kernel's default queue of events."""


@dataclass(frozen=True, slots=True)
class OutputWatch:
    """A hint that a picture has changed. It misses the kernel's echo, a new size and a program's end, so its user also
    polls.
    """

    handle: int | None

    def clear(self) -> None:
        """Forget the output so far."""
        if self.handle is not None:
            with suppress(BlockingIOError):
                os.read(self.handle, _EVENT_BYTES_MAX)

    async def wait(self) -> None:
        """Wait for output since :meth:`clear`; for ever if nothing can be watched."""
        if self.handle is None:
            await trio.sleep_forever()
        else:
            await trio.lowlevel.wait_readable(self.handle)


@contextmanager
def open_output_watch(tty: str) -> Iterator[OutputWatch]:
    """Watch a terminal's device during the block, and ``/dev/tty``, whose writes are reported without naming the
    terminal.
    """
    handle, works = -1, False
    if sys.platform == "linux":
        libc = ctypes.CDLL(None)
        handle = libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        works = handle >= 0 and all(
            libc.inotify_add_watch(handle, os.fsencode(path), _IN_MODIFY) >= 0 for path in (tty, "/dev/tty")
        )
    try:
        yield OutputWatch(handle if works else None)
    finally:
        if handle >= 0:
            os.close(handle)
