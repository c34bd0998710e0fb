"""Finds the pane of the user's own tmux in which a process runs.

A tmux server can make its clients run programs. So the server is found among the ancestors of the process, never by a
variable, and one that an agent started inside its sandbox is left alone.
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Mapping
from contextlib import suppress

import trio

from node.base.operations.protocol import peer_of
from node.base.system.process_table import process_table
from node.base.system.process_terminal import ancestors, is_confined, tty_of, unix_listeners
from node.terminals.tmux import Pane, Tmux, TmuxFailed, find_tmux

_FORMAT = "#{session_id} #{pane_id} #{pane_tty} #{session_attached}"
_ROW = re.compile(r"^(\$[0-9]{1,9}) (%[0-9]{1,9}) (\S+) ([0-9]{1,9})$", re.MULTILINE)


async def find_user_pane(pid: int, environ: Mapping[str, str]) -> Pane | None:
    """Return the pane whose terminal is that of a process, or None.

    Args:
        pid: The process.
        environ: Environment of the caller, in which the program ``tmux`` is looked up.
    """
    tty, address = await trio.to_thread.run_sync(lambda: (tty_of(pid), server_socket(pid)))
    program = find_tmux(environ)
    if not (tty and address and program):
        return None
    tmux = Tmux(program, address)
    try:
        found = pane_with_untrusted(await tmux.run("list-panes", "-a", "-F", _FORMAT), tty)
    except TmuxFailed:
        return None
    return found and Pane(tmux, *found, tty, own=False)


def pane_with_untrusted(listing: bytes, tty: str) -> tuple[str, str] | None:
    """Return the ids of session and pane with a terminal; of several sessions that share its window, one
    with clients.
    """
    rows = [row for row in _ROW.findall(listing.decode(errors="replace")) if row[2] == tty]
    return next(((session, pane) for session, pane, _, _ in sorted(rows, key=lambda row: row[3] == "0")), None)


def server_socket(pid: int) -> str:
    """Return the socket of the nearest tmux server above a process; empty if there is none that may be used."""
    table = process_table()
    server = next((one for one in ancestors(pid) if table.name(one).startswith("tmux")), None)
    if server is None or is_confined(server):
        return ""
    return next((path for path in unix_listeners(server) if listener_of(path) == server), "")


def listener_of(path: str) -> int:
    """Return the process of this user that listens on a Unix socket now, or 0; ``@`` starts an abstract name."""
    with suppress(OSError, ValueError), socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        probe.connect("\0" + path[1:] if path.startswith("@") else path)
        uid, pid = peer_of(probe)
        return pid if uid == os.getuid() else 0
    return 0
