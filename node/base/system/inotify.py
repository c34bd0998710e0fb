"""Linux's notifications of changes in folders. Users of it also poll, since it has limits and other systems lack it."""

from __future__ import annotations

import ctypes
import errno
import os
import struct
import sys
import weakref
from collections.abc import Iterator

EVENT_BYTES_MAX = 1 << 20
"""Bytes of notifications that are read at a time; the rest is read next time."""

_MODIFY, _ATTRIB, _MOVED, _CREATE, _DELETE = 0x2, 0x4, 0xC0, 0x100, 0x200
_OVERFLOW, _IGNORED, _ONLYDIR, _DONT_FOLLOW, _ISDIR = 0x4000, 0x8000, 0x1000000, 0x2000000, 0x40000000
_MASK = _MODIFY | _ATTRIB | _MOVED | _CREATE | _DELETE | _ONLYDIR | _DONT_FOLLOW
_EVENT = struct.Struct("iIII")
_LIMITS = {errno.ENOSPC: "fs.inotify.max_user_watches", errno.EMFILE: "fs.inotify.max_user_instances"}


class FolderWatches:
    """A set of watched folders; subfolders are not included. The descriptor is closed with the object.

    Attributes:
        handle: Descriptor that is readable when there are changes; negative if nothing can be watched.
        watched: Watch descriptors by folder.
        limit: Name of the system's limit that was reached, or empty.
        overflowed: Notifications were lost; the user resets it.
    """

    def __init__(self) -> None:
        self.watched: dict[str, int] = {}
        self.handle, self.limit, self.overflowed = -1, "", False
        self._folders: dict[int, str] = {}
        if sys.platform == "linux":
            self._libc = ctypes.CDLL(None, use_errno=True)
            self.handle = self._checked(self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
        if self.handle >= 0:
            weakref.finalize(self, os.close, self.handle)

    def _checked(self, result: int) -> int:
        if result < 0:
            self.limit = _LIMITS.get(ctypes.get_errno(), self.limit)
        return result

    def add(self, folder: str) -> None:
        """Watch the folder that has this path now, if that is possible."""
        watch = (
            self._checked(self._libc.inotify_add_watch(self.handle, os.fsencode(folder), _MASK))
            if self.handle >= 0
            else -1
        )
        if watch >= 0 and self.watched.get(folder) != watch:
            self.remove(folder)
            self.watched.pop(self._folders.get(watch, ""), None)  # A renamed folder keeps its watch.
            self.watched[folder], self._folders[watch] = watch, folder

    def remove(self, folder: str) -> None:
        """Stop watching a folder."""
        if (watch := self.watched.pop(folder, None)) is not None:
            del self._folders[watch]
            self._libc.inotify_rm_watch(self.handle, watch)

    def changes(self) -> Iterator[tuple[str, str, bool]]:
        """Take the changes since the last call, without waiting: folder, name in it, and whether that is a folder."""
        try:
            data = os.read(self.handle, EVENT_BYTES_MAX) if self.handle >= 0 else b""
        except BlockingIOError:
            return
        at = 0
        while at < len(data):
            watch, mask, _, size = _EVENT.unpack_from(data, at)
            at += _EVENT.size + size
            self.overflowed |= bool(mask & _OVERFLOW)
            if mask & _IGNORED:
                self.watched.pop(self._folders.pop(watch, ""), None)
            elif size and watch in self._folders:
                yield self._folders[watch], os.fsdecode(data[at - size : at].rstrip(b"\0")), bool(mask & _ISDIR)
