"""System calls that some builds of Python lack although the kernel has them.

conda-forge and uv build Python against an old C library, which leaves ``memfd_create``, ``pidfd_open`` and the
``setsid`` of ``posix_spawn`` out of :mod:`os`. An executor imports this module at its start, so it imports little.
"""

from __future__ import annotations

import errno
import os

from node.base.system.processes import LINUX

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any

_SYSCALLS = {"memfd_create": {"x86_64": 319, "aarch64": 279}, "pidfd_open": {"x86_64": 434, "aarch64": 434}}
_MFD_CLOEXEC = 1


def _syscall(name: str, *arguments: int | bytes) -> int:
    """Make a system call of Linux that returns a descriptor.

    Raises:
        OSError: The call failed, or this system does not have it.
    """
    number = _SYSCALLS[name].get(os.uname().machine)
    if not LINUX or number is None:
        raise OSError(errno.ENOSYS, f"{name} is not available")
    import ctypes

    fd: int = ctypes.CDLL(None, use_errno=True).syscall(number, *arguments)
    if fd < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return fd


def memory_file(content: bytes) -> int:
    """Make a file that exists only in memory, positioned at its beginning; the caller closes the descriptor.

    Raises:
        OSError: This system has no such files.
    """
    fd = (
        os.memfd_create("hivemesh")
        if hasattr(os, "memfd_create")
        else _syscall("memfd_create", b"hivemesh", _MFD_CLOEXEC)
    )
    os.write(fd, content)
    os.lseek(fd, 0, os.SEEK_SET)
    return fd


def open_pidfd(pid: int) -> int:
    """Open a descriptor that becomes readable when a process ends.

    Raises:
        OSError: There is no such process, or this system has no such descriptors.
    """
    return os.pidfd_open(pid) if hasattr(os, "pidfd_open") else _syscall("pidfd_open", pid, 0)


def spawn_detached(argv: Sequence[str], env: Mapping[str, str], actions: Sequence[tuple[Any, ...]]) -> int:
    """Start a program of ours in a session of its own, and return its pid.

    Where Python cannot make the session, the program's call of :func:`lead_session` does.
    """
    try:
        return os.posix_spawn(argv[0], list(argv), env, file_actions=actions, setsid=True)
    except RuntimeError:  # "setsid unavailable on this platform", raised before any process exists.
        return os.posix_spawn(argv[0], list(argv), env, file_actions=actions)


def lead_session() -> None:
    """Begin a session, unless this process leads one already."""
    if os.getsid(0) != os.getpid():
        os.setsid()
