"""Deletes directories that a task has written to, and which can be very deep, write-protected, full of links or
replaced.

No symbolic link is followed, and every name is deleted relative to the descriptor of its open parent. Nested
directories are first moved up to the top one, so that neither their depth nor a concurrent move can lead out of it.
"""

from __future__ import annotations

import logging
import os
import secrets
import stat
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import trio

from node.base.system.disk import Descriptor
from node.base.system.files import opened_user_folder
from node.base.system.open_at import open_inner, open_parent
from node.base.system.processes import LINUX

REMOVAL_S_MAX = 600.0
"""Longest time to delete one directory; the rest is deleted at the next start."""

_log = logging.getLogger(__name__)


async def remove_folder(folder: Path, inode: int = 0) -> None:
    """Delete a task's directory, unless it was replaced by something else.

    Args:
        folder: The directory.
        inode: Inode from the creation of the directory; 0 accepts any.

    If cancelled, the rest is deleted at the next start.
    """
    await _remove(folder, partial(_remove_now, folder, inode, None))


@asynccontextmanager
async def removed_on_failure(*folders: Path) -> AsyncIterator[None]:
    """Delete some directories if a ``with`` block fails or is cancelled."""
    try:
        yield
    except BaseException:
        with trio.CancelScope(shield=True):
            for folder in folders:
                await remove_folder(folder)
        raise


async def remove_parts(folder: Path, names: Iterable[str], inode: int = 0) -> None:
    """Delete some files and directories in a task's directory; of a symbolic link only the link is deleted.

    Args:
        folder: The task's directory; if it was replaced by another one, nothing is deleted.
        names: Names in the directory.
        inode: Inode from the creation of the directory; 0 accepts any.

    If cancelled, the rest is deleted at the next start.
    """
    await _remove(folder, partial(_remove_now, folder, inode, tuple(names)))


async def remove_entry(path: Path) -> None:
    """Delete a file or directory in a directory that the user chose, which may be a symbolic link or a mount point."""

    def remove() -> None:
        with opened_user_folder(path.parent) as at:
            remove_name(at, path.name)

    await _remove(path, remove)


async def _remove(path: Path, remove: Callable[[], None]) -> None:
    with trio.move_on_after(REMOVAL_S_MAX):
        try:
            await trio.to_thread.run_sync(remove)
        except FileNotFoundError:
            return
        except OSError as error:
            _log.warning("%s could not be deleted: %s", path, error.strerror)


def _remove_now(folder: Path, inode: int, names: tuple[str, ...] | None) -> None:
    with Descriptor(open_parent(folder)) as above:
        with Descriptor(_open(above, folder.name, inode)) as at:
            for name in names if names is not None else os.listdir(at):
                remove_name(at, name)
        if names is None:
            # rmdir deletes only an empty directory, even if the name was replaced meanwhile.
            os.rmdir(folder.name, dir_fd=above)


def remove_name(at: int, name: str) -> None:
    """Delete a file, a link or a directory with its content, in a thread that trio started.

    Raises:
        OSError: A part cannot be deleted.
    """
    if not _is_folder(at, name):
        with suppress(FileNotFoundError):
            os.unlink(name, dir_fd=at)
        return
    with Descriptor(_open(at, name)) as top:
        while _empty_once(top):
            continue
    os.rmdir(name, dir_fd=at)


def _empty_once(top: int) -> bool:
    """Delete the files of a directory, and move the content of its directories up; returns False if it was empty."""
    progress = False
    for name in os.listdir(top):
        trio.from_thread.check_cancelled()
        if not _is_folder(top, name):
            os.unlink(name, dir_fd=top)
        else:
            with Descriptor(_open(top, name)) as inner:
                _raise_up(inner, top)
            os.rmdir(name, dir_fd=top)
        progress = True
    return progress


def _raise_up(inner: int, top: int) -> None:
    """Delete the files of an inner directory, and move its directories up under random names, which a task cannot
    predict.
    """
    for name in os.listdir(inner):
        if not _is_folder(inner, name):
            os.unlink(name, dir_fd=inner)
            continue
        # Moving a directory changes its ".." entry, so the directory itself must be writable.
        os.close(_open(inner, name))
        os.rename(name, secrets.token_hex(16), src_dir_fd=inner, dst_dir_fd=top)


def _is_folder(at: int, name: str) -> bool:
    try:
        return stat.S_ISDIR(os.stat(name, dir_fd=at, follow_symlinks=False).st_mode)
    except FileNotFoundError:
        return False


def _open(at: int, name: str, inode: int = 0) -> int:
    """Open a directory to delete its content, after adding the permissions that this needs."""
    with suppress(PermissionError):
        fd = open_inner(at, name, inode)
        if stat.S_IMODE(os.fstat(fd).st_mode) & 0o700 == 0o700:
            return fd
        os.close(fd)
    _make_writable(at, name, inode)
    return open_inner(at, name, inode)


def _make_writable(at: int, name: str, inode: int) -> None:
    if not LINUX:
        os.chmod(name, 0o700, dir_fd=at, follow_symlinks=False)
        return
    # O_PATH opens the directory without any permission on it; its mode is then changed through the descriptor, not the
    # path.
    with Descriptor(os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=at)) as handle:
        if not inode or os.fstat(handle).st_ino == inode:
            os.chmod(f"/proc/self/fd/{handle}", 0o700)
