"""Notices that a program writes to its terminal, by Linux's inotify, without tmux and without reading the output.

tmux's control mode would report it too, but a server can crash with all its panes while such a client connects (tmux
pull requests 4980 and 5004), and it stops a program whose output that client does not take.
"""

from __future__ import annotations

import ctypes
import os
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import trio

from mesh.base.throttle import throttle
from node.base.wakeup import Wakeup

_IN_MODIFY = 0x2
_EVENT_BYTES_MAX = 1 << 18
"""Size of the kernel's default queue of events."""
_EVENT = struct.Struct("iIII")
"""An event of a watched device, which has no name; the first field is the watch, or -1 if events were lost."""
BATCH_S = 0.25
"""Time in which the output of many terminals is collected."""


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


class OutputWatches:
    """Hints for many terminals from one inotify instance, of which a user has only 128. It misses ``/dev/tty``."""

    def __init__(self) -> None:
        self._handle = -1
        self._watches: dict[int, Wakeup] = {}

    @contextmanager
    def watch(self, tty: str) -> Iterator[Callable[[], trio.Event | None]]:
        """Watch a device during the block; yields a function that returns the event of its next output, or None if it
        cannot be watched.
        """
        libc, handle = ctypes.CDLL(None), self._handle
        number = libc.inotify_add_watch(handle, os.fsencode(tty), _IN_MODIFY) if handle >= 0 else -1
        if number < 0:
            yield lambda: None
            return
        wakeup = self._watches[number] = Wakeup()
        try:
            yield wakeup.next
        finally:
            if self._watches.get(number) is wakeup:
                del self._watches[number]
                if self._handle == handle:
                    libc.inotify_rm_watch(handle, number)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Pass on the kernel's events until cancelled; returns at once on a system without them."""
        if sys.platform == "linux":
            self._handle = ctypes.CDLL(None).inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        task_status.started()
        if self._handle < 0:
            return
        try:
            while True:
                await trio.lowlevel.wait_readable(self._handle)
                written = {event[0] for event in _EVENT.iter_unpack(os.read(self._handle, _EVENT_BYTES_MAX))}
                for number, wakeup in self._watches.items():
                    if not written.isdisjoint((number, -1)):
                        wakeup.set()
                await throttle(BATCH_S)
        finally:
            os.close(self._handle)
            self._handle = -1
