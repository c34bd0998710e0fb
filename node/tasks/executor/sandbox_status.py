"""Exit status of a command in a sandbox, to tell a signal from an exit code above 128.

``bwrap`` reports signal n as exit code 128 + n, like a shell. Since Linux 6.15 the kernel keeps the command's own
status for a process that holds its pidfd, so the command waits until that is open (``spawn``). On older systems only
the exit code is known.
"""

from __future__ import annotations

import fcntl
import os

from node.base.system.optional_calls import open_pidfd

_GET_INFO = 0xC040FF0B
"""PIDFD_GET_INFO with the first version of its structure, of 64 bytes: the mask is at the start, the exit status at the
end.
"""
_INFO_EXIT = 1 << 3


def open_command(holder: int) -> int:
    """Open the pidfd of the command in a sandbox: the first child of the sandbox's first process.

    Args:
        holder: Process of ``bwrap`` outside the sandbox.

    Returns:
        The descriptor, or -1 if the command has not started, has ended or cannot be found.
    """
    try:
        return open_pidfd(children_of(children_of(holder)[0])[0])
    except (OSError, IndexError):
        return -1


def children_of(pid: int) -> list[int]:
    """List the children of a process that has one thread, with zombies; none if the kernel does not report them."""
    try:
        with open(f"/proc/{pid}/task/{pid}/children", "rb", buffering=0) as file:
            return [int(child) for child in file.read().split()]
    except OSError:
        return []


def read_status(pidfd: int) -> int | None:
    """Read the wait status of an ended process and close its pidfd; None if the kernel does not report it."""
    info = bytearray(_INFO_EXIT.to_bytes(8, "little") + bytes(56))
    try:
        fcntl.ioctl(pidfd, _GET_INFO, info)
    except OSError:
        return None
    finally:
        os.close(pidfd)
    return int.from_bytes(info[60:], "little") if info[0] & _INFO_EXIT else None
