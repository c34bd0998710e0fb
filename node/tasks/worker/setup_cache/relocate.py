"""Rewrites the absolute paths in cached files that were made without a sandbox."""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Iterable
from pathlib import Path

from node.base.system.files import inner_place, opened_folder, opened_inner
from node.base.system.open_at import open_file

HALF = "half-"
"""Prefix of a copy that is not complete yet."""
ROOT, NAMED = "root", "named"
"""Notes beside an entry that was made without a sandbox: the folder it was made in, and the files that contain that
path. No setup script can write there.
"""
TEXT_BYTES_MAX = 1 << 20
"""Largest file in which paths are replaced; a larger one is no script and stays as it is."""
DEPTH_MAX = 200
"""Folder depth to which paths are replaced; deeper files stay as they are."""
HEAD_BYTES = 8_192
_log = logging.getLogger(__name__)


def relocate_copy(entry: Path, kept: int, folder: bytes) -> bool:
    """Replace the old folder's path in files that were made without a sandbox, and return True on success."""
    if not (entry / ROOT).exists():
        return True
    try:
        before = (entry / ROOT).read_bytes()
        with opened_inner(kept, "files") as files:
            named = entry / NAMED
            known = named.read_bytes().split(b"\0") if named.exists() else find_mentions(files, before)
            for path in filter(None, known):
                with inner_place(files, path) as (at, name):
                    replace_path(at, name, before, folder)
    except OSError as error:
        _log.info("paths in cached setup files cannot be updated, so the setup script runs again: %s", error)
        return False
    return True


def list_mentions(entry: Path) -> None:
    """List in advance the files whose paths must be replaced in a copy, so that no task waits for the search.

    Raises:
        OSError: The disk failed.
    """
    if not (entry / ROOT).exists() or (entry / NAMED).exists():
        return
    with opened_folder(entry / "files") as files:
        named = b"\0".join(find_mentions(files, (entry / ROOT).read_bytes()))
    (entry / HALF).write_bytes(named)
    (entry / HALF).rename(entry / NAMED)


def find_mentions(at: int, wanted: bytes, path: bytes = b"") -> Iterable[bytes]:
    """Find the text files and links below an open folder that contain a path.

    Args:
        at: Descriptor of the folder.
        wanted: The path to look for.
        path: Path of the folder, put before each result.

    Yields:
        Paths of the files and links.

    Raises:
        OSError: A folder cannot be read.
    """
    with os.scandir(at) as entries:
        names = sorted(
            (os.fsencode(entry.name), entry.is_dir(follow_symlinks=False), entry.is_symlink()) for entry in entries
        )
    for name, is_folder, is_link in names:
        here = os.path.join(path, name)
        if is_folder and path.count(b"/") >= DEPTH_MAX:
            continue
        if is_folder:
            with opened_inner(at, os.fsdecode(name)) as inner:
                yield from find_mentions(inner, wanted, here)
        elif wanted in (os.readlink(name, dir_fd=at) if is_link else _read_text(at, name)):
            yield here


def _read_text(at: int, name: bytes) -> bytes:
    """Read a text file; other files give an empty result."""
    try:
        fd = open_file(at, os.fsdecode(name))
    except OSError:
        return b""
    with os.fdopen(fd, "rb") as file:
        if os.fstat(fd).st_size > TEXT_BYTES_MAX:
            return b""
        start = file.read(HEAD_BYTES)
        return b"" if b"\0" in start else start + file.read()


def replace_path(at: int, name: bytes, before: bytes, now: bytes) -> None:
    """Replace a path in a text file or link.

    Args:
        at: Descriptor of the folder that holds the file.
        name: Name of the file.
        before: The old path.
        now: The new path.

    Raises:
        OSError: The file cannot be written.
    """
    found = os.stat(name, dir_fd=at, follow_symlinks=False)
    if stat.S_ISLNK(found.st_mode):
        target = os.readlink(name, dir_fd=at)
        os.unlink(name, dir_fd=at)
        os.symlink(target.replace(before, now), name, dir_fd=at)
        return
    text = _read_text(at, name).replace(before, now)
    # Write a new file, because the old one may be read-only or have other hard links.
    os.unlink(name, dir_fd=at)
    with os.fdopen(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=at), "wb") as file:
        file.write(text)
        os.fchmod(file.fileno(), stat.S_IMODE(found.st_mode))
