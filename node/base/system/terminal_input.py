"""Detection of a user who types into a process's terminal, by the terminal's access time, as ``w`` does for its idle
column.
"""

from __future__ import annotations

import os
import time

from node.base.system.process_terminal import tty_of
from node.base.system.processes import LINUX

TYPING_S = 12.0
"""Seconds after a terminal's access time during which its user counts as typing. Linux advances that time only every 8
s.
"""


def is_typing(pid: int, after_s: float = 0.0) -> bool:
    """Return True if a process has just read input from its terminal; False if it has none, or has ended."""
    return is_typed_into(input_of(pid), after_s)


def input_of(pid: int) -> str:
    """Return the path from which a process reads its input; empty if that is unknown."""
    try:
        return os.readlink(f"/proc/{pid}/fd/0") if LINUX else tty_of(pid)
    except OSError:
        return ""


def is_typed_into(path: str, after_s: float = 0.0) -> bool:
    """Return True if a path is a terminal from which input has just been read, later than the time ``after_s``."""
    if not path.startswith(("/dev/pts/", "/dev/tty")):
        return False
    try:
        read_s = os.stat(path).st_atime
        return read_s > after_s and abs(time.time() - read_s) < TYPING_S
    except OSError:
        return False
