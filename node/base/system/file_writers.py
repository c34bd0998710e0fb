"""Finds the processes that have files open for writing: in ``/proc`` on Linux, through psutil on macOS.

Without root, only this user's processes show their files. Of another user's, only locks can be seen.
"""

from __future__ import annotations

import fcntl
import os
import stat
import struct
import threading
from collections.abc import Callable, Collection, Container, Iterator
from contextlib import suppress
from typing import NamedTuple, TypeVar

import outcome

from node.base.system import darwin, processes
from node.base.system.disk import Descriptor
from node.base.system.process_table import process_table

SEARCH_S = 10.0
"""Time for looking through all processes; a dead network disk can block that for ever."""
_IS_LINUX_KERNEL = os.uname().sysname == "Linux"
_DELETED = " (deleted)"
"""End of the target of a link in ``/proc/PID/fd`` whose file has lost that name (proc_pid_fd(5))."""

T = TypeVar("T")


class Writer(NamedTuple):
    """A process that writes to a file; its id is 0 and its name empty if it is hidden from this user."""

    pid: int = 0
    name: str = ""

    def __str__(self) -> str:
        return f"{self.name or 'a program'} (process {self.pid})" if self.pid else "a program of another user"


class DeletedFile(NamedTuple):
    """A deleted file to which a process still writes; ``link`` is a path that still reads it, which only Linux has."""

    path: str
    writer: Writer
    link: str = ""


def find_writers(paths: Collection[str], databases: Collection[str] = ()) -> dict[str, Writer]:
    """Return a writer for each of some files that has one.

    Args:
        paths: The files. Missing ones and links have no writer.
        databases: Those of them for which a lock also proves a writer, such as a server in a container.

    Raises:
        TimeoutError: The search took longer than ``SEARCH_S``.
    """
    return _in_time(lambda: _search(paths, databases))


def find_deleted(paths: Collection[str]) -> list[DeletedFile]:
    """List the deleted files that were at some paths, and are still open for writing.

    On macOS, one is seen only while another file is at its path. Raises as :func:`find_writers`.
    """
    return _in_time(lambda: _search_deleted(paths)) if paths else []


def _in_time(search: Callable[[], T]) -> T:
    results: list[outcome.Outcome[T]] = []
    thread = threading.Thread(target=lambda: results.append(outcome.capture(search)), daemon=True)
    thread.start()
    thread.join(SEARCH_S)
    if not results:
        raise TimeoutError
    return results[0].unwrap()


def _search(paths: Collection[str], databases: Collection[str]) -> dict[str, Writer]:
    # Files are compared by inode, since a process in a sandbox knows them under other folders.
    by_inode: dict[tuple[int, int], list[str]] = {}
    for path in paths:
        with suppress(OSError):
            status = os.lstat(path)
            if stat.S_ISREG(status.st_mode):
                by_inode.setdefault((status.st_dev, status.st_ino), []).append(path)
    if not by_inode:
        return {}
    names = {os.path.basename(path).casefold() for path in paths}
    written_by = _written_on_linux if processes.LINUX else _written_elsewhere
    table = process_table()
    writers: dict[str, Writer] = {}
    for pid in table.pids():
        for file, _ in written_by(pid, names):
            with suppress(OSError):  # It was closed meanwhile.
                status = os.stat(file)
                for path in by_inode.get((status.st_dev, status.st_ino), ()):
                    writers.setdefault(path, Writer(pid, table.name(pid)))
    for path in databases:
        if path not in writers and _is_locked(path):
            writers[path] = Writer()
    return writers


def _search_deleted(paths: Collection[str]) -> list[DeletedFile]:
    suffix = _DELETED if processes.LINUX else ""
    names = {os.path.basename(path).casefold() + suffix for path in paths}
    written_by = _written_on_linux if processes.LINUX else _written_elsewhere
    table = process_table()
    deleted: dict[tuple[str, int], DeletedFile] = {}
    for pid in table.pids():
        for file, handle in written_by(pid, names):
            with suppress(OSError):  # It was closed meanwhile.
                if processes.LINUX:
                    path = os.readlink(file).removesuffix(_DELETED)
                    if path in paths:
                        deleted[path, pid] = DeletedFile(path, Writer(pid, table.name(pid)), file)
                elif file in paths and processes.DARWIN and darwin.is_deleted(pid, handle):
                    deleted[file, pid] = DeletedFile(file, Writer(pid, table.name(pid)))
    return sorted(deleted.values())


def _written_on_linux(pid: int, names: Container[str]) -> Iterator[tuple[str, int]]:
    """Yield a path to each file that a process writes to, and its descriptor.

    Only those of some names are touched, as others may hang.
    """
    try:
        handles = os.listdir(f"/proc/{pid}/fd")
    except OSError:
        return
    for handle in handles:
        link = f"/proc/{pid}/fd/{handle}"
        with suppress(OSError):
            # The link's own permissions are the mode in which the file was opened.
            if os.path.basename(os.readlink(link)).casefold() in names and os.lstat(link).st_mode & stat.S_IWUSR:
                yield link, int(handle)


def _written_elsewhere(pid: int, names: Container[str]) -> Iterator[tuple[str, int]]:
    import psutil

    try:
        files = psutil.Process(pid).open_files()
    except (psutil.Error, OSError, RuntimeError):  # psutil raises the last for a system call that fails on macOS.
        return
    for file in files:
        if file.path.isascii() and os.path.basename(file.path).casefold() not in names:
            continue  # Other names may be spelled in another normal form of Unicode.
        mode = getattr(file, "mode", None)
        is_read_only = darwin.is_read_only(pid, file.fd) if mode is None else mode == "r"
        if not is_read_only:
            yield file.path, file.fd


def _is_locked(path: str) -> bool:
    """Ask for any POSIX lock on a file, without taking one. SQLite in WAL mode has one as long as it is open."""
    # ``struct flock`` begins with its type on Linux, and has it after start, length and process on macOS.
    type_at = 0 if _IS_LINUX_KERNEL else 20
    request = bytearray(32)
    struct.pack_into("h", request, type_at, fcntl.F_WRLCK)
    try:
        with Descriptor(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)) as handle:
            answer = fcntl.fcntl(handle, fcntl.F_GETLK, bytes(request))
    except OSError:  # It is missing, or its file system has no locks.
        return False
    return bool(struct.unpack_from("h", answer, type_at)[0] != fcntl.F_UNLCK)
