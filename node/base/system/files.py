"""Opens files in directories that a task may have changed, without following symbolic links."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from pathlib import Path

from node.base.system.disk import Descriptor
from node.base.system.open_at import open_file, open_folder, open_inner, open_parent


def opened_folder(folder: Path, inode: int = 0) -> Descriptor:
    """Open a directory for a ``with`` block; yields its descriptor.

    Raises:
        OSError: The directory does not exist, or is a symbolic link.
    """
    return Descriptor(open_folder(folder, inode))


def opened_tree(top: Path) -> Descriptor:
    """Open a task's or the user's work tree to look up files. It may be a mount point, but no symbolic link."""
    return Descriptor(open_parent(top / "any"))


def opened_inner(at: int, name: str) -> Descriptor:
    """Open a directory inside an open one for a ``with`` block; yields its descriptor."""
    return Descriptor(open_inner(at, name))


def opened_user_folder(folder: str | Path) -> Descriptor:
    """Open a directory that the user chose. Unlike a task's, it may be a symbolic link or a mount point."""
    return Descriptor(os.open(folder, os.O_RDONLY | os.O_DIRECTORY))


@contextmanager
def inner_place(at: int, path: bytes, *, make: bool = False, mode: int | None = None) -> Iterator[tuple[int, bytes]]:
    """Open the parent directory of a path for a ``with`` block.

    Args:
        at: Descriptor of the directory to which the path is relative.
        path: Names separated by slashes, without ``.`` and ``..``.
        make: Create missing directories.
        mode: Permissions of the created ones, whatever the umask.

    Yields:
        The descriptor of the parent directory, and the last name of the path.

    Raises:
        OSError: A directory does not exist, is a symbolic link, or the path is invalid.
    """
    *folders, name = path.split(b"/")
    if not name or any(part in (b"", b".", b"..") for part in (*folders, name)):
        raise OSError(f"{path[:80]!r} is not a plain path")
    with ExitStack() as stack:
        for part in folders:
            is_new = False
            if make:
                with suppress(FileExistsError):
                    os.mkdir(part, 0o755, dir_fd=at)
                    is_new = True
            at = open_inner(at, os.fsdecode(part))
            stack.callback(os.close, at)
            if is_new and mode is not None:
                os.fchmod(at, mode)
        yield at, name


def by_folder(paths: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Group the paths that follow each other in one folder, which then is opened only once."""
    for _, group in groupby(paths, lambda path: path.rpartition(b"/")[0]):
        yield list(group)


def read_inner(at: int, path: bytes, bytes_max: int) -> bytes | None:
    """Read the start of a plain file below an open directory, without following links; None if there is none."""
    try:
        with inner_place(at, path) as (parent, name), os.fdopen(open_file(parent, os.fsdecode(name)), "rb") as file:
            return file.read(bytes_max)
    except (OSError, ValueError):
        return None


def open_plain(path: str | os.PathLike[str], *, follow: bool = False) -> int | None:
    """Open a file for reading without waiting.

    Args:
        path: Anything that may stand in a folder.
        follow: Whether a link under that very name is followed.

    Returns:
        A handle the caller closes, or None where there is no plain file that may be read.
    """
    flags = os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | (0 if follow else os.O_NOFOLLOW)
    try:
        handle = os.open(path, flags)
    except (OSError, ValueError):
        return None
    if stat.S_ISREG(os.fstat(handle).st_mode):
        return handle
    os.close(handle)
    return None


def read_plain(
    path: str | os.PathLike[str], bytes_max: int, *, follow: bool = False, at_end: bool = False
) -> bytes | None:
    """Read the start of a plain file.

    Args:
        path: Anything that may stand in a folder.
        bytes_max: Read so much at most.
        follow: Whether a link under that very name is followed.
        at_end: Read its end instead.

    Returns:
        The bytes, or None where there is no plain file that may be read.
    """
    handle = open_plain(path, follow=follow)
    if handle is None:
        return None
    try:
        start = max(0, os.fstat(handle).st_size - bytes_max) if at_end else 0
        return os.pread(handle, bytes_max, start)
    except OSError:
        return None
    finally:
        os.close(handle)


def database_stamp(database: str) -> tuple[tuple[int, int, int], ...]:
    """Return a value that changes when an SQLite database is written; empty if it is not a regular file."""
    found = []
    for path in (database, f"{database}-wal"):
        try:
            status = os.lstat(path)
        except OSError:
            break
        if not stat.S_ISREG(status.st_mode):
            return ()
        found.append((status.st_size, status.st_mtime_ns, status.st_ino))
    return tuple(found)
