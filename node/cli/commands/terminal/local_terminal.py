"""The user's terminal while it shows a program of another machine: raw mode, filtered output, and a reset on every way
out.
"""

from __future__ import annotations

import os
import select
import signal
import termios
import tty
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any, NoReturn

from mesh.base.errors import Usage
from mesh.base.printable import escaped
from node.base.system.late_keys import LATE_MS, steady_ms
from node.cli.commands.terminal.output_filter import OutputFilter
from node.cli.text_width import width_of, wrapped

LOOK_S = 0.25
"""Longest wait for input. A much longer time between two looks shows that this process was stopped or blocked."""
SETTLE_S = 0.05
"""Time without input after which the terminal is taken to have sent all, such as mouse reports or the rest of a paste.
"""
LEAVE_MS = 1000
"""Longest wait for the terminal when leaving."""
_ENDING = (signal.SIGHUP, signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)


class LocalTerminal:
    """The terminal on stdin and stdout, in raw mode.

    Attributes:
        typed_ms: Earliest time at which the keys that ``wait`` returned last can have been typed.
        stale: The last ``wait`` discarded keys, because they may have waited for too long.
    """

    def __init__(self, signals: int, *, switches_screens: bool = True) -> None:
        self.filter = OutputFilter(switches_screens=switches_screens)
        self.typed_ms = self._looked_ms = steady_ms()
        self.stale = False
        self._signals = signals
        self._alternate = False

    def size(self) -> tuple[int, int]:
        """Return columns and rows; 80 by 24 if they are unknown."""
        try:
            cols, rows = os.get_terminal_size(1)
        except OSError:
            cols = rows = 0
        return cols or 80, rows or 24

    def size_within(self, cells_max: int) -> tuple[int, int]:
        """Return the columns and rows, each at most what the other machine takes."""
        cols, rows = self.size()
        return min(cols, cells_max), min(rows, cells_max)

    def wait(self, others: Sequence[int], timeout_s: float, *, writing: Sequence[int] = ()) -> tuple[bytes, list[int]]:
        """Wait for keys, a change of size or other files, for LOOK_S at most; returns the keys and the
        readable files.
        """
        ready = select.select([0, self._signals, *others], writing, [], max(0.0, min(timeout_s, LOOK_S)))[0]
        self.typed_ms, self._looked_ms = self._looked_ms, steady_ms()
        if self._signals in ready and signal.SIGCONT in os.read(self._signals, 256):
            tty.setraw(0, termios.TCSANOW)
        self.stale = self._looked_ms - self.typed_ms > LATE_MS and bool(select.select([0], [], [], 0)[0])
        if self.stale:
            _drop_input()
        return _read_keys() if 0 in ready and not self.stale else b"", [one for one in ready if one in others]

    def show(self, output: bytes) -> None:
        """Draw the allowed part of a program's output."""
        self.write(self.filter.take_untrusted(output))

    def notice(self, text: str) -> None:
        """Draw a text over the top right of the picture."""
        cols, rows = self.size()
        room = max(1, cols - 2)
        lines = [line[at : at + room] for line in wrapped(escaped(text), room, 0) for at in range(0, len(line), room)][
            :rows
        ]
        drawn = "".join(f"\x1b[{row};{max(1, cols - width_of(line) - 1)}H {line} " for row, line in enumerate(lines, 1))
        self.write(self.filter.end_link() + f"\x1b7\x1b[?7l\x1b(B\x1b[0;7m{drawn}\x1b[?7h\x1b8".encode())

    def use_screen(self, *, alternate: bool) -> None:
        """Reset all modes, and switch to the alternate or the main screen."""
        self.write(self.filter.reset())
        self.switch_screen(alternate=alternate)

    def switch_screen(self, *, alternate: bool) -> None:
        """Switch to the alternate or the main screen; the keyboard modes of the one that is left are reset."""
        if alternate != self._alternate:
            self._alternate = alternate
            self.write(self.filter.pop_keyboard_modes() + (b"\x1b[?1049h" if alternate else b"\x1b[?1049l\x1b[m"))

    def write(self, data: bytes) -> None:
        """Write trusted bytes; ends the process if the terminal is gone."""
        while data:
            try:
                data = data[os.write(1, data) :]
            except BlockingIOError:
                select.select([], [1], [])
            except OSError:
                _end(signal.SIGHUP)


@contextmanager
def open_local_terminal(*, switches_screens: bool = True) -> Iterator[LocalTerminal]:
    """Take over the terminal during the block; signals that end a process raise SystemExit in it.

    Args:
        switches_screens: The output may enter and leave the alternate screen.

    Raises:
        Usage: stdin or stdout is no terminal.
    """
    if not (os.isatty(0) and os.isatty(1)):
        raise Usage("this command needs a terminal on stdin and stdout")
    with ExitStack() as stack:
        signals, wakeup = os.pipe()
        for fd in (signals, wakeup):
            os.set_blocking(fd, False)
            stack.callback(os.close, fd)
        stack.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(wakeup, warn_on_full_buffer=False))
        for number in (*_ENDING, signal.SIGWINCH, signal.SIGCONT, signal.SIGTSTP):
            stack.callback(signal.signal, number, signal.signal(number, _end if number in _ENDING else lambda *_: None))
        terminal = LocalTerminal(signals, switches_screens=switches_screens)
        stack.callback(_restore, terminal, termios.tcgetattr(0))
        tty.setraw(0)
        yield terminal


def _restore(terminal: LocalTerminal, attributes: list[Any]) -> None:
    for number in _ENDING:
        signal.signal(number, signal.SIG_IGN)
    alarm = signal.signal(signal.SIGALRM, _end)
    with suppress(SystemExit):  # The terminal is gone, or takes no output.
        try:
            signal.setitimer(signal.ITIMER_REAL, LEAVE_MS / 1000)
            terminal.use_screen(alternate=False)
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
    signal.signal(signal.SIGALRM, alarm)
    _drop_input()
    with suppress(termios.error):
        termios.tcsetattr(0, termios.TCSANOW, attributes)


def _drop_input() -> None:
    end_ms = steady_ms() + LEAVE_MS
    with suppress(termios.error):
        while select.select([0], [], [], SETTLE_S)[0] and steady_ms() < end_ms:
            termios.tcflush(0, termios.TCIFLUSH)


def _read_keys() -> bytes:
    try:
        return os.read(0, 4096) or _end(signal.SIGHUP)
    except BlockingIOError:
        return b""
    except OSError:
        _end(signal.SIGHUP)


def _end(number: int, frame: object = None) -> NoReturn:
    raise SystemExit(128 + number)
