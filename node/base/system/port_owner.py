"""Finds the process that listens on a port, to name it if the node cannot use the port."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from mesh.base.errors import PortTaken
from mesh.base.printable import one_line

LISTENING = "0A"


@dataclass(frozen=True, slots=True)
class PortOwner:
    """A process that listens on a port."""

    pid: int
    program: str


def shows_sockets(proc: str = "/proc") -> bool:
    """Return whether this platform shows processes and their sockets as files."""
    return os.path.exists(f"{proc}/self/stat")


def sockets_of(uid: int) -> Iterator[tuple[int, str, Any]]:
    """Yield the id and name of a process with each TCP socket of a user, as psutil describes it; macOS lists all at
    once only for root.
    """
    import psutil

    for pid in psutil.pids():
        with suppress(psutil.Error, OSError):
            if (process := psutil.Process(pid)).uids().real == uid:
                yield from [(pid, process.name(), one) for one in process.net_connections("tcp") if one.laddr]


def port_holder(port: int, *, proc: str = "/proc") -> PortOwner | None:
    """Find the process that listens on a TCP port, with IPv4 or IPv6.

    Args:
        port: 1 to 65535.
        proc: Path of the proc file system.

    Returns:
        The process; None if there is none, or if it belongs to another user.
    """
    if not shows_sockets(proc):
        found = (
            PortOwner(pid, one_line(name, 64) or "a program")
            for pid, name, one in sockets_of(os.getuid())
            if one.status == "LISTEN" and one.laddr[1] == port
        )
        return next(found, None)
    targets = {
        f"socket:[{row[9]}]" for row in tcp_rows(proc) if row[3] == LISTENING and row[1].endswith(f":{port:04X}")
    }
    if not targets:
        return None
    for name in os.listdir(proc):
        if name.isdigit() and has_open(f"{proc}/{name}/fd", targets):
            return PortOwner(int(name), _program(f"{proc}/{name}/comm"))
    return None


def port_taken(host: str, port: int) -> PortTaken:
    """Return the error for a port that is in use, with the name of the program that uses it, if known.

    Args:
        host: The requested address; empty means all interfaces.
        port: The port.
    """
    holder = port_holder(port)
    by = f"by {holder.program} (pid {holder.pid})" if holder else "by another program"
    return PortTaken(
        f"port {port}{f' on {host}' if host else ''} is in use {by}",
        hint="stop that program, or use another port: hivemesh up --listen :PORT",
    )


def tcp_rows(proc: str = "/proc") -> Iterator[list[str]]:
    """Yield the columns of each row of Linux's tables of TCP sockets."""
    for table in ("tcp", "tcp6"):
        with suppress(OSError), open(f"{proc}/net/{table}", encoding="ascii", errors="replace") as file:
            yield from (columns for columns in map(str.split, file) if len(columns) > 9)


def has_open(folder: str, targets: set[str]) -> bool:
    """Return whether a process, given by the folder of its descriptors, has one of these files open."""
    with suppress(OSError):
        for handle in os.listdir(folder):
            with suppress(OSError):
                if os.readlink(f"{folder}/{handle}") in targets:
                    return True
    return False


def _program(path: str) -> str:
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return one_line(file.read(64), 64) or "a program"
    except OSError:
        return "a program"
