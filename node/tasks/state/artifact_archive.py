"""The archive in which a task's small files travel and are stored, so that none costs a message or a sync of its own.

It is a row of entries, each a header, a path and the file's content. It has only regular files.
"""

from __future__ import annotations

import errno
import os
import struct
import weakref
from collections.abc import Iterator
from typing import NamedTuple

from node.base.git.tree_check import is_git_name
from node.base.messages.output import FILES_MAX, PATH_BYTES_MAX

SMALL_FILE_BYTES = 256 << 10
"""Size from which a file stays out of the archive."""
NAMES_BYTES_MAX = 64 << 20
"""Bytes of an archive's headers and paths, and of the folders above those; a reader keeps them in memory."""
_HEADER = struct.Struct(">HI??Q")
"""Length of the path, size, and the three facts of :class:`ArchivedFile`."""
_FOLDER_BYTES = 128
"""Bytes that each folder adds to that total, beside its path."""


class BadArchive(OSError):
    """An archive is damaged, or beyond its limits."""

    def __init__(self, why: str) -> None:
        super().__init__(errno.EBADMSG, f"the archive of small files {why}")


class Archive:
    """An open archive. It takes over a descriptor, and closes it when none of its files is in use any more."""

    def __init__(self, handle: int) -> None:
        self.handle = handle
        weakref.finalize(self, os.close, handle)


class ArchivedFile(NamedTuple):
    """A file in an archive; ``is_newer`` and ``age_ms`` are those of ``FileStart``."""

    archive: Archive
    offset: int
    size_bytes: int
    is_executable: bool
    is_newer: bool
    age_ms: int

    def read(self) -> bytes:
        """Read the content. It blocks, and raises OSError."""
        content = os.pread(self.archive.handle, self.size_bytes, self.offset)
        if len(content) < self.size_bytes:
            raise BadArchive("is cut off")
        return content


def encode_entry(path: bytes, content: bytes, is_executable: bool, is_newer: bool = False, age_ms: int = 0) -> bytes:
    """Return the bytes that stand for one file."""
    return _HEADER.pack(len(path), len(content), is_executable, is_newer, age_ms) + path + content


def is_plain_path(path: bytes) -> bool:
    """Check that a path stays in its tree, and out of every ``.git``."""
    return b"\0" not in path and not any(part in (b"", b".", b"..") or is_git_name(part) for part in path.split(b"/"))


def read_archive_untrusted(archive: Archive) -> Iterator[tuple[bytes, ArchivedFile]]:
    """Yield the files of an archive, each with a plain path that no other has. It blocks.

    Raises:
        OSError: It cannot be read; :class:`BadArchive` if it is invalid.
    """
    end, offset, names_bytes = os.fstat(archive.handle).st_size, 0, 0
    paths: set[bytes] = set()
    folders = {b""}
    while offset < end:
        start = os.pread(archive.handle, _HEADER.size + PATH_BYTES_MAX, offset)
        if len(start) < _HEADER.size:
            raise BadArchive("is cut off")
        path_bytes, size_bytes, is_executable, is_newer, age_ms = _HEADER.unpack_from(start)
        path = start[_HEADER.size : _HEADER.size + path_bytes]
        offset += _HEADER.size + path_bytes
        if offset + size_bytes > end:
            raise BadArchive("is cut off")
        if len(path) < path_bytes or size_bytes >= SMALL_FILE_BYTES or path in paths or not is_plain_path(path):
            raise BadArchive("has an invalid entry")
        paths.add(path)
        names_bytes += _HEADER.size + path_bytes
        folder = path
        while (folder := folder.rpartition(b"/")[0]) not in folders:
            folders.add(folder)
            names_bytes += _FOLDER_BYTES + len(folder)
        if len(paths) > FILES_MAX or names_bytes > NAMES_BYTES_MAX:
            raise BadArchive("has too many files and folders")
        yield path, ArchivedFile(archive, offset, size_bytes, is_executable, is_newer, age_ms)
        offset += size_bytes
