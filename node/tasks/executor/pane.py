"""The tmux pane of a terminal, whose session its executor leads.

On macOS a session's leader cannot give up its terminal, and its exit revokes the terminal for everybody (xnu:
``cttyioctl``, ``proc_exit``). So the executor keeps the pane, and a command gets a process group and the foreground, as
from a shell. What the kernel does only for a leader, the executor passes on.
"""

from __future__ import annotations

import fcntl
import os
import signal
import termios
from contextlib import suppress

from node.base.system.processes import send_signal


class Pane:
    """The controlling terminal with which an executor starts.

    Attributes:
        is_kept: It is still the controlling terminal.

    Args:
        fd: Its descriptor.
        keep: False gives it up, which only Linux can. ``bwrap`` needs that: a command in it leads a session of its own.
    """

    def __init__(self, fd: int, *, keep: bool) -> None:
        self._fd = fd
        self.is_kept = keep
        self._got_hang_up = False
        self._told = 0
        signal.signal(signal.SIGHUP, self._note_hang_up if keep else signal.SIG_IGN)
        # The keys reach the executor until a command has the foreground.
        for number in (signal.SIGINT, signal.SIGQUIT):
            signal.signal(number, signal.SIG_IGN)
        if not keep:
            fcntl.ioctl(fd, termios.TIOCNOTTY)

    def _note_hang_up(self, number: int, frame: object) -> None:
        self._got_hang_up = True

    @property
    def is_hung_up(self) -> bool:
        """True if tmux has closed the pane."""
        return self._got_hang_up or not os.isatty(self._fd)

    def pass_on_hang_up(self, group: int) -> None:
        """Send a running command the signals of a hang-up, once."""
        if self._got_hang_up and self._told != group:
            self._told = group
            send_signal(-group, signal.SIGHUP)
            send_signal(-group, signal.SIGCONT)

    def on_stopped(self, group: int, number: int) -> None:
        """Continue a command that Ctrl-Z has stopped, since there is no shell above it in which to type ``fg``."""
        if number == signal.SIGTSTP:
            send_signal(-group, signal.SIGCONT)

    def on_ended(self) -> None:
        """Hang up on the processes that a command has left in the foreground."""
        with suppress(OSError):
            if (group := os.tcgetpgrp(self._fd)) > 1 and group != os.getpgrp():
                send_signal(-group, signal.SIGHUP)

    def stop_focus_events(self) -> None:
        """Switch off the focus events that a killed command has left on.

        tmux 3.3 and 3.4 crash with all their panes when they send one to an ended pane (tmux issue 3776).
        """
        # The executor is in the background, and Ctrl-S may have stopped the output. Neither may keep it from ending.
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)
        with suppress(OSError):
            os.set_blocking(self._fd, False)
            os.write(self._fd, b"\x1b[?1004l")
