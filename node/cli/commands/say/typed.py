"""Tells a command that a person typed from one that a script runs on the same terminal.

An interactive shell gives each line a process group of its own and hands it the terminal (job control), while the
commands of a script stay in the script's group. A script that replaces itself with the command leaves no trace, and
counts as typed: ``exec``, and ``bash -c`` with a single command. A command that stays in the shell's own group does
not: one in ``$(...)``, and in fish one in a pipeline that begins with a builtin.
"""

from __future__ import annotations

import os
from contextlib import suppress

_WRAPPERS = frozenset({"time", "gtime", "timeout", "gtimeout", "uv", "uvx", "pixi", "caffeinate"})
"""Programs that run the rest of their line and stay its parent; ``env`` and ``nice`` replace themselves."""


def is_typed() -> bool:
    """Return True if this process was typed at an interactive shell, or is its terminal's own command."""
    terminal = next((fd for fd in (0, 2, 1) if os.isatty(fd)), None)
    if terminal is None:
        return False
    # A run without a terminal does not wait for these to load.
    from node.base.system.process_table import process_table
    from node.base.system.process_terminal import ancestors

    table = process_table()
    starter = next((pid for pid in ancestors(os.getpid()) if table.name(pid) not in _WRAPPERS), None)
    if starter is None:  # The parent is outside this container.
        return True
    try:
        foreground = os.tcgetpgrp(terminal)
    except OSError:  # The terminal does not control this process, so groups say nothing.
        return not _runs_on(starter, terminal)
    try:
        return foreground == os.getpgrp() and foreground != os.getpgid(starter)
    except OSError:
        return False


def _runs_on(pid: int, terminal: int) -> bool:
    """Return True if a standard stream of a process is this terminal; known on Linux only."""
    for fd in range(3):
        with suppress(OSError):
            if os.path.samestat(os.stat(f"/proc/{pid}/fd/{fd}"), os.fstat(terminal)):
                return True
    return False
