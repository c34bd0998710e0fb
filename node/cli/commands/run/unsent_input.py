"""Note about standard input that ``run`` does not send."""

from __future__ import annotations

import fcntl
import os
import stat
import termios

from node.cli.console import Console


def note_unsent_input(console: Console) -> None:
    """Print a note if standard input is a pipe or a file with content, which is sent only with ``-i``."""
    try:
        found = os.fstat(0)
        if stat.S_ISREG(found.st_mode):
            waits = found.st_size > os.lseek(0, 0, os.SEEK_CUR)
        elif stat.S_ISFIFO(found.st_mode):
            waits = fcntl.ioctl(0, termios.FIONREAD, b"\0" * 4) != b"\0" * 4
        else:
            waits = False
    except OSError:
        return
    if waits:
        console.note("standard input is not sent to the command; to send it, add -i")
