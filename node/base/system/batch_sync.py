"""Syncs many files to the disk together, which takes a few flushes of its cache in place of one for each file.

Hooks import this module, so it loads little at its start.
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress

from mesh.base.disk import sync_to_disk
from node.base.system.disk import Descriptor

FILES_MIN = 32
"""Number of files from which a sync of their whole file system can be quicker."""
SYNC_BYTES = 128 << 10
"""Bytes that a disk writes in a row, at least, in the time that the sync of one file takes."""
_KERNEL_MIN = (5, 8)
"""Before this version of Linux, ``syncfs`` reported no failed write."""
_WITH_SYNCFS = (0xEF53, 0x58465342, 0x9123683E, 0xF2F52010, 0x2FC12FC1, 0x01021994)
"""ext4, XFS, Btrfs, F2FS, ZFS and tmpfs. On others, such as FUSE, the call may do nothing."""


def sync_together(top: int, paths: Collection[bytes], size_bytes: int = 0) -> None:
    """Wait until some files and folders are on the disk. A link is skipped, since it is synced with its folder.

    Args:
        top: An open folder.
        paths: Paths from there; an empty one stands for the folder itself.
        size_bytes: How much was just written to them.

    Raises:
        OSError: One of them cannot be written.
    """
    if len(paths) >= FILES_MIN and _is_cheap_to_sync_all(len(paths), size_bytes) and _sync_file_system(top, paths):
        return
    try:
        _sync_each(top, paths)
    except PermissionError:  # A file that its owner may not read cannot be opened again.
        os.sync()


def _is_cheap_to_sync_all(count: int, size_bytes: int) -> bool:
    """Check that other programs' unwritten data would take less time than a sync of each file."""
    if sys.platform != "linux":
        return False
    with suppress(OSError, ValueError, KeyError), open("/proc/meminfo") as file:
        sizes_kb = {words[0]: words[1] for words in map(str.split, file)}
        unwritten_bytes = 1024 * (int(sizes_kb["Dirty:"]) + int(sizes_kb["Writeback:"]))
        return unwritten_bytes <= size_bytes + count * SYNC_BYTES
    return False


def _sync_file_system(top: int, paths: Collection[bytes]) -> bool:
    """Call ``syncfs`` if it covers all paths. False after a failure too, which may be that of another file."""
    with suppress(OSError, ValueError, AttributeError, ImportError):
        import ctypes

        libc, about = ctypes.CDLL(None), ctypes.create_string_buffer(4096)
        kernel = tuple(map(int, os.uname().release.split(".")[:2]))
        if kernel < _KERNEL_MIN or libc.fstatfs(top, about) != 0:
            return False
        if int.from_bytes(about.raw[:4], "little") not in _WITH_SYNCFS:
            return False
        folders = {path.rpartition(b"/")[0] for path in paths}
        devices = {os.stat(folder or b".", dir_fd=top).st_dev for folder in folders}
        return devices == {os.fstat(top).st_dev} and libc.syncfs(top) == 0
    return False


def _sync_each(top: int, paths: Collection[bytes]) -> None:
    if sys.platform == "linux" and len(paths) > 1:
        # This starts all writes, so that one commit of the journal covers them.
        for handle in _open_each(top, paths):
            with suppress(OSError):
                os.posix_fadvise(handle, 0, 0, os.POSIX_FADV_DONTNEED)
    by_device: dict[int, int] = {}
    try:
        for handle in _open_each(top, paths):
            if _fsync(handle) and sys.platform == "darwin" and (device := os.fstat(handle).st_dev) not in by_device:
                by_device[device] = os.dup(handle)
        # There fsync only hands data to the disk. One full sync then stores all that it has got; see fcntl(2).
        for handle in by_device.values():
            sync_to_disk(handle)
    finally:
        for handle in by_device.values():
            os.close(handle)


def _fsync(handle: int) -> bool:
    try:
        os.fsync(handle)
    except OSError as error:
        # Some network and FUSE file systems sync no folder.
        if error.errno not in (errno.EINVAL, errno.ENOTSUP) or not os.path.isdir(handle):
            raise
        return False
    return True


def _open_each(top: int, paths: Collection[bytes]) -> Iterator[int]:
    for path in paths:
        try:
            handle = os.open(path or b".", os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY, dir_fd=top)
        except OSError as error:
            if error.errno == errno.ELOOP:
                continue
            raise
        with Descriptor(handle):
            yield handle
