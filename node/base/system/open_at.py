"""Opens files in a task's directory safely, although the task may have replaced them.

A task runs as this user and can write to its own directory. So it may have replaced any name in it, and the directory
itself, with a symbolic link, a pipe or another directory. Everything below ``tasks`` is therefore opened relative to
the descriptor of a directory, without following links and without blocking. A file of another kind than expected raises
OSError.

The executor imports this module when it starts, so it imports only fast modules: ``errno``, ``io``, ``os`` and
``stat``.
"""

from __future__ import annotations

import errno
import io
import os
import stat

_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_QUIET = os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC


def open_folder(path: str | os.PathLike[str], inode: int = 0) -> int:
    """Open a task's directory, if it is still the original one.

    Args:
        path: The directory; its parent must not be a symbolic link either.
        inode: Inode from the creation of the directory; 0 accepts any.

    Returns:
        A descriptor, which the caller closes.

    Raises:
        OSError: The directory is missing, a symbolic link, another directory, or on another file system than its
            parent.
    """
    parent, name = os.path.split(os.fspath(path))
    above = os.open(parent, _FOLDER)
    try:
        return open_inner(above, name, inode)
    finally:
        os.close(above)


def open_parent(path: str | os.PathLike[str]) -> int:
    """Open the directory above a path as :func:`open_folder` does, except that it may be a mount point."""
    outer, name = os.path.split(os.path.dirname(path))
    above = os.open(outer, _FOLDER)
    try:
        return os.open(name, _FOLDER, dir_fd=above)
    finally:
        os.close(above)


def open_inner(at: int, name: str, inode: int = 0) -> int:
    """Open a directory in an open one, on the same file system.

    Raises:
        OSError: The directory is missing, a symbolic link or another directory.
    """
    fd = os.open(name, _FOLDER, dir_fd=at)
    there = os.fstat(fd)
    if (inode and there.st_ino != inode) or there.st_dev != os.fstat(at).st_dev:
        os.close(fd)
        raise OSError(errno.ESTALE, "this is another directory than before", name)
    return fd


def open_file(at: int, name: str, flags: int = os.O_RDONLY) -> int:
    """Open a regular file in an open directory; a new file is readable by this user only.

    Raises:
        OSError: The file cannot be opened, or is not a regular file.
    """
    return _of_kind(os.open(name, flags | _QUIET, 0o600, dir_fd=at), stat.S_IFREG, name)


def create_file(at: int, name: str) -> io.BufferedWriter:
    """Open a new file for writing, as :func:`open_file` does; raises FileExistsError if the name is taken."""
    return open(open_file(at, name, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb")


def overwrite_file(at: int, name: str) -> io.BufferedWriter:
    """Open a file for writing, as :func:`open_file` does; it is created or emptied."""
    return open(open_file(at, name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), "wb")


def open_fifo(at: int, name: str, flags: int) -> int:
    """Open a FIFO in an open directory, without waiting for its other end.

    Raises:
        OSError: The FIFO cannot be opened, or is something else.
    """
    return _of_kind(os.open(name, flags | _QUIET, dir_fd=at), stat.S_IFIFO, name)


def _of_kind(fd: int, kind: int, name: str) -> int:
    if stat.S_IFMT(os.fstat(fd).st_mode) != kind:
        os.close(fd)
        raise OSError(errno.EINVAL, "this is another kind of file than expected", name)
    return fd


def read_file(at: int, name: str, bytes_max: int) -> bytes:
    """Read the start of a regular file in an open directory; empty if it cannot be read."""
    try:
        fd = open_file(at, name)
    except OSError:
        return b""
    try:
        return os.read(fd, bytes_max)
    except OSError:
        return b""
    finally:
        os.close(fd)


def inode_of(path: str | os.PathLike[str]) -> int:
    """Return the inode of a new directory; 0 if it cannot be opened."""
    try:
        fd = open_folder(path)
    except OSError:
        return 0
    try:
        return os.fstat(fd).st_ino
    finally:
        os.close(fd)
