"""The terminal of a process, its ancestors and their sockets: from ``/proc`` on Linux, through the kernel or psutil on
macOS.
"""

from __future__ import annotations

import os
from contextlib import suppress

from node.base.system import processes
from node.base.system.process_table import HANDLES_MAX
from node.base.system.processes import LINUX, stat_fields

ANCESTORS_MAX = 64
"""Ancestors of a process that are listed; further ones are ignored."""
_PTS_MAJOR = 136
_ACCEPTS = b"00010000"


def tty_of(pid: int) -> str:
    """Return the path of the pseudo-terminal that controls a process; empty if there is none."""
    if processes.DARWIN:
        from node.base.system.darwin import entry

        return found.terminal if (found := entry(pid)) else ""
    fields = stat_fields(pid)
    device = int(fields[4]) & 0xFFFF_FFFF if len(fields) > 4 else 0
    return f"/dev/pts/{os.minor(device)}" if os.major(device) == _PTS_MAJOR else ""


def ancestors(pid: int) -> list[int]:
    """List the parent of a process, its parent, and so on."""
    if not LINUX:
        import psutil

        with suppress(psutil.Error):
            return [parent.pid for parent in psutil.Process(pid).parents()[:ANCESTORS_MAX]]
        return []
    found: list[int] = []
    while len(found) < ANCESTORS_MAX and len(fields := stat_fields(pid)) > 1 and (pid := int(fields[1])):
        found.append(pid)
    return found


def unix_listeners(pid: int) -> list[str]:
    """List the paths to which a process has bound Unix sockets; a relative one is taken from its present folder."""
    if not LINUX:
        import psutil

        with suppress(psutil.Error):
            process = psutil.Process(pid)
            return sorted(
                {os.path.join(process.cwd(), str(one.laddr)) for one in process.net_connections("unix") if one.laddr}
            )
        return []
    try:
        held = set()
        for handle in os.listdir(f"/proc/{pid}/fd")[:HANDLES_MAX]:
            with suppress(FileNotFoundError):
                held.add(os.readlink(f"/proc/{pid}/fd/{handle}".encode()))
        with open(f"/proc/{pid}/net/unix", "rb") as table:
            rows = [line.removesuffix(b"\n").split(None, 7) for line in table]
        paths = [row[7] for row in rows if len(row) == 8 and row[3] == _ACCEPTS and b"socket:[%s]" % row[6] in held]
        return [os.path.join(os.readlink(f"/proc/{pid}/cwd"), os.fsdecode(path)) for path in paths]
    except OSError:
        return []


def is_confined(pid: int) -> bool:
    """Return whether a process runs in a sandbox that this process is not in; known on Linux only."""
    try:
        return LINUX and not _confinement(str(pid)) <= _confinement("self")
    except OSError:
        return True


def _confinement(pid: str) -> set[str]:
    """Return the user namespace of a process, and the flag that seccomp and Landlock need, if it is set."""
    with open(f"/proc/{pid}/status", encoding="ascii", errors="replace") as status:
        return {os.readlink(f"/proc/{pid}/ns/user"), *(line for line in status if line == "NoNewPrivs:\t1\n")}
