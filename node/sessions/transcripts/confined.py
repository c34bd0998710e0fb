"""Opens transcripts in a home that a sandbox or a task can write to.

Such a path has ``/./`` where the writable part begins. From there on no symbolic link is followed, also if a folder is
replaced between two readings. The mark is part of the path, so that it also covers files named after a transcript.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import Cursor, Listed, MessagesRead, SessionDatabase
from node.base.agents.transcript import BadLine, Row
from node.base.system.files import inner_place, open_plain, opened_user_folder
from node.base.system.open_at import open_file

FILE_BYTES_MAX = 256 << 20
"""Bytes of a transcript or a database in such a home; a larger file is treated as missing."""
_MARK = "/./"


def confined(folder: Path, inner: str) -> str:
    """Return the path of a file below a folder whose content is not trusted."""
    return f"{folder}{_MARK}{inner}"


def open_regular(path: str) -> int | None:
    """Open a regular file without waiting; None if there is none, or a confined path leads through a link."""
    folder, _, inner = path.partition(_MARK)
    if not inner:
        return open_plain(path)
    try:
        with opened_user_folder(folder) as top, inner_place(top, os.fsencode(inner)) as (at, name):
            handle = open_file(at, os.fsdecode(name))
    except (OSError, ValueError):
        return None
    if os.fstat(handle).st_size <= FILE_BYTES_MAX:
        return handle
    os.close(handle)
    return None


def database_of(agent: str, path: str) -> SessionDatabase:
    """Return the reader for an agent's database, or for a session in it."""
    database = sessions_of(agent).database()
    return _Copying(database) if _MARK in path else database


@contextmanager
def _copy_of(database: str) -> Iterator[str]:
    try:
        with tempfile.TemporaryDirectory(prefix="hivemesh-") as folder:
            for suffix in ("", "-wal"):
                if (handle := open_regular(database + suffix)) is not None:
                    with open(handle, "rb") as source, open(f"{folder}/copy{suffix}", "wb") as copy:
                        while copy.tell() < FILE_BYTES_MAX and (block := source.read(1 << 20)):
                            copy.write(block)
            yield f"{folder}/copy"
    except OSError as error:
        raise BadLine(f"the database cannot be copied: {error.strerror}") from None


@dataclass(frozen=True, slots=True)
class _Copying:
    """Reads a private copy, because SQLite opens files by their paths and writes beside them."""

    database: SessionDatabase

    def list_sessions(self, database: str, limit: int) -> list[Listed]:
        with _copy_of(database) as copy:
            return self.database.list_sessions(copy, limit)

    def read_after(
        self, path: str, cursor: Cursor, budget_bytes: int, take: Callable[[Row], None]
    ) -> MessagesRead | None:
        database, session = os.path.split(path)
        with _copy_of(database) as copy:
            return self.database.read_after(f"{copy}/{session}", cursor, budget_bytes, take)

    def last_rows(self, path: str, bytes_max: int) -> list[Row]:
        database, session = os.path.split(path)
        with _copy_of(database) as copy:
            return self.database.last_rows(f"{copy}/{session}", bytes_max)

    def each_row(self, path: str) -> Iterator[Row]:
        database, session = os.path.split(path)
        with _copy_of(database) as copy:
            yield from self.database.each_row(f"{copy}/{session}")
