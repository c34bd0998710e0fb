"""Reads process ids, parents and start times from ``/proc``, or from the kernel of macOS; processes are never
identified by name.

The executor imports this module when it starts, so it imports only ``os`` and ``sys``.
"""

from __future__ import annotations

import os
import sys

LINUX = sys.platform == "linux"
DARWIN = sys.platform == "darwin"
STAT_BYTES_MAX = 1_024
"""Bytes read from a process's `stat` file; the needed fields are at its start."""


def parents() -> dict[int, int]:
    """Return the parent of every process; empty on other systems than Linux and macOS."""
    if DARWIN:
        from node.base.system.darwin import entries

        return {one.pid: one.parent for one in entries() if one.pid}
    found: dict[int, int] = {}
    try:
        names = os.listdir("/proc")
    except OSError:
        return found
    for name in names:
        if name.isdigit():
            fields = stat_fields(int(name))
            if len(fields) > 1:
                found[int(name)] = int(fields[1])
    return found


def stat_fields(pid: int) -> list[bytes]:
    """Read the fields of a process's stat file from its state on (the parent is next, the start time the 20th)."""
    try:
        fd = os.open(f"/proc/{pid}/stat", os.O_RDONLY)
    except OSError:
        return []
    try:
        return os.read(fd, STAT_BYTES_MAX).rpartition(b")")[2].split()
    except OSError:
        return []
    finally:
        os.close(fd)


def state_and_start(pid: int) -> tuple[bytes, int]:
    """Return the letter of a process's state, such as ``Z``, and its start time; empty and 0 if it is unknown."""
    if DARWIN:
        from node.base.system.darwin import entry

        found = entry(pid)
        return (found.state, found.start_ticks) if found else (b"", 0)
    fields = stat_fields(pid)
    return (fields[0], int(fields[19])) if len(fields) > 19 else (b"", 0)


def start_time(pid: int) -> int:
    """Return the start time of a process, in clock ticks since boot (on macOS since 1970); 0 if it is unknown."""
    return state_and_start(pid)[1]


def ignores_signal(pid: int, number: int) -> bool:
    """Tell whether a process is known to ignore a signal; only Linux says so."""
    fields = stat_fields(pid)
    ignored = int(fields[30]) if fields else 0  # "sigignore" in proc_pid_stat(5).
    return bool(ignored & (1 << (number - 1)))


def boot_id() -> str:
    """Return the id of this start of the machine; empty if it is unknown."""
    if DARWIN:
        from node.base.system.darwin import boot_id as of_kernel

        return of_kernel()
    try:
        with open("/proc/sys/kernel/random/boot_id", encoding="ascii") as file:
            return file.read(64).strip()
    except OSError:
        return ""


def descendants(root: int) -> list[int]:
    """List the running descendants of a process, without zombies."""
    above = parents()
    found, below = [], {root}
    while below:
        below = {pid for pid, parent in above.items() if parent in below}
        found += [pid for pid in below if state_and_start(pid)[0] != b"Z"]
    return found


def send_signal(pid: int, number: int) -> None:
    """Send a signal to a process; nothing happens if it has ended or belongs to another user."""
    try:
        os.kill(pid, number)
    except OSError:
        return
