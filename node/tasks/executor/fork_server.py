"""Fork server: a process that forks the executors of this machine's tasks, which saves the start of Python for each
task.

The node sends it the files of an executor over a socket (``node.tasks.launcher.fork_server``). It ends when the node
does, the executors do not.
"""

from __future__ import annotations

import _socket
import array
import ctypes
import fcntl
import marshal
import os

# Loaded here once, in place of once for each task.
import node.tasks.executor.egress_proxy
import node.tasks.executor.netns  # noqa: F401
from node.base.system.optional_calls import lead_session
from node.tasks.executor.main import MARK
from node.tasks.executor.main import main as run_executor

MARK_BYTES_MAX = 64
"""Longest mark; the fork server starts with a variable of this length, since a forked process can only overwrite its
environment.
"""
PLACES = (0, 2, 3, 4, 5)
"""Descriptors of an executor, in the order in which they are sent; see ``executor.main``."""
SOCKET_FD = 3
READY = b"ready"
_FIRST_FREE_FD = 16
_CLONE_PARENT, _SIGCHLD = 0x8000, 17


def main(clone: int) -> None:
    """Run the fork server until the node closes the socket.

    Args:
        clone: Number of the system call ``clone``. With it an executor becomes a child of the node, which ``fork``
            cannot do.
    """
    lead_session()
    libc = ctypes.PyDLL(None)
    libc.getenv.restype = ctypes.c_void_p
    place = libc.getenv(MARK.encode())
    socket = _socket.socket(fileno=SOCKET_FD)
    socket.send(READY)
    while True:
        mark, carried, _, _ = socket.recvmsg(
            MARK_BYTES_MAX, _socket.CMSG_SPACE(len(PLACES) * array.array("i").itemsize)
        )
        if not mark:
            return
        files = array.array("i", carried[0][2])
        pid = libc.syscall(clone, _CLONE_PARENT | _SIGCHLD, 0, 0, 0, 0)
        if pid == 0:
            ctypes.memset(place, 0, MARK_BYTES_MAX)
            ctypes.memmove(place, mark, len(mark))
            os.environb[MARK.encode()] = mark  # Python has a copy, which an executed proxy gets.
            _become_executor(files)
        for fd in files:
            os.close(fd)
        socket.send(b"%d" % pid)


def _become_executor(files: array.array[int]) -> None:
    """Run an executor in the forked process, which then ends."""
    os.setsid()
    high = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, _FIRST_FREE_FD) for fd in files]
    for fd, place in zip(high, PLACES, strict=True):
        os.dup2(fd, place)
    run_executor(marshal.loads(b"".join(iter(lambda: os.read(0, 1 << 20), b""))))
    os._exit(0)
