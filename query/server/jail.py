"""Sandbox for the outsiders' server: restricts the process to the files it serves before it accepts connections.

It uses Landlock, which exists only on Linux and needs no privileges. Files that are already open stay usable, so the
grants database is opened first. Afterwards the process can read only the index folder and Python's libraries; it cannot
create, write or execute files, or open connections. It can still find out with ``stat`` whether a path exists.

Source: Linux, Documentation/userspace-api/landlock.rst.
"""

from __future__ import annotations

import ctypes
import os
import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_VERSION_FLAG = 1
_RULE_PATH_BENEATH = 1
_NO_NEW_PRIVILEGES = 38
_WRITE_FILE, _READ_FILE, _READ_FOLDER = 1 << 1, 1 << 2, 1 << 3
_FILE_RIGHTS = (13, 14, 15, 15, 16)
"""Number of file access rights in each version of Landlock, from version 1 (Linux, include/uapi/linux/landlock.h). A
right that a ruleset does not name stays allowed."""
_TRUNCATE_VERSION = 3
"""First version of Landlock that can forbid truncating files."""
_NETWORK_RIGHTS = 0b11
"""Landlock's rights to bind and connect TCP sockets, from version 4."""


class _Ruleset(ctypes.Structure):
    _fields_ = [("files", ctypes.c_uint64), ("network", ctypes.c_uint64)]


class _PathRule(ctypes.Structure):
    _layout_ = "ms"  # Python 3.14 wants it named beside _pack_; without bit fields it is the kernel's layout too.
    _pack_ = 1
    _fields_ = [("rights", ctypes.c_uint64), ("folder", ctypes.c_int32)]


def lock_up(readable: Iterable[Path], writable: Iterable[Path]) -> str | None:
    """Irrevocably give up all file and network access that this process does not need. Call it before threads start.

    Args:
        readable: Folders and files that may be opened for reading, besides Python's libraries.
        writable: Existing files that may be opened again for reading and writing.

    Returns:
        None if the restriction is active. Else a sentence for the owner: there is no sandbox and why, or what this
        kernel's sandbox cannot prevent.
    """
    if sys.platform != "linux":
        return _no_sandbox("this system has no Landlock")
    libc = ctypes.CDLL(None, use_errno=True)
    version = _landlock_version(libc)
    if version < 1:
        return _no_sandbox(f"this kernel has no Landlock ({os.strerror(ctypes.get_errno())})")
    rights = (1 << _FILE_RIGHTS[min(version, len(_FILE_RIGHTS)) - 1]) - 1
    ruleset = _Ruleset(rights, _NETWORK_RIGHTS if version >= 4 else 0)
    size = ctypes.sizeof(ruleset) if version >= 4 else ctypes.sizeof(ctypes.c_uint64)
    handle = libc.syscall(_CREATE_RULESET, ctypes.byref(ruleset), ctypes.c_size_t(size), 0)
    if handle < 0:
        return _no_sandbox(f"Landlock refused its rules ({os.strerror(ctypes.get_errno())})")
    try:
        for path in (*readable, *_libraries()):
            _allow(libc, handle, path, _READ_FILE | _READ_FOLDER)
        for path in writable:
            _allow(libc, handle, path, _READ_FILE | _WRITE_FILE)
        libc.prctl(_NO_NEW_PRIVILEGES, 1, 0, 0, 0)
        if libc.syscall(_RESTRICT_SELF, handle, 0) != 0:
            return _no_sandbox(f"Landlock did not take effect ({os.strerror(ctypes.get_errno())})")
    finally:
        os.close(handle)
    if version < _TRUNCATE_VERSION:
        return "the sandbox is incomplete: before Linux 6.2 it cannot prevent this process from emptying your files"
    return None


def _landlock_version(libc: ctypes.CDLL) -> int:
    return int(libc.syscall(_CREATE_RULESET, None, ctypes.c_size_t(0), _VERSION_FLAG))


def _no_sandbox(reason: str) -> str:
    return f"no sandbox: {reason}; this process could open other files"


def _libraries() -> list[Path]:
    """List the folders that Python modules are loaded from, including this program's if it is installed elsewhere."""
    names = ("stdlib", "platstdlib", "purelib", "platlib")
    packages = Path(__file__).resolve().parents[2]
    return [*(Path(sysconfig.get_path(name)) for name in names), packages / "query", packages / "mesh"]


def _allow(libc: ctypes.CDLL, ruleset: int, path: Path, rights: int) -> None:
    """Allow access to one path; a path that does not exist is skipped."""
    try:
        folder = os.open(path, os.O_PATH | os.O_CLOEXEC)
    except OSError:
        return
    try:
        if not path.is_dir():
            rights &= ~_READ_FOLDER
        rule = _PathRule(rights, folder)
        libc.syscall(_ADD_RULE, ruleset, _RULE_PATH_BENEATH, ctypes.byref(rule), 0)
    finally:
        os.close(folder)
