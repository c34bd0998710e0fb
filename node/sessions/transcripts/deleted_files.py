"""Rows of deleted transcripts in ``sessions.db``: their usage still counts, but no copy of their words
outlives them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any

from mesh.base.codec import Malformed
from mesh.base.db import Connection
from node.sessions.transcripts.store import decode_state, encode_state, stored_path


def note_gone(connection: Connection, paths: Iterable[str], now_ms: int) -> None:
    """Record files as deleted, and drop their texts."""
    for path in map(stored_path, paths):
        connection.execute("UPDATE files SET gone_ms=? WHERE path=? AND gone_ms IS NULL", (now_ms, path))
        _drop_texts(connection, connection.execute("SELECT id, fold FROM files WHERE path=?", (path,)).fetchall())


def drop_kept_texts(connection: Connection) -> None:
    """Drop the texts of all deleted files, which older versions kept."""
    _drop_texts(connection, connection.execute("SELECT id, fold FROM files WHERE gone_ms IS NOT NULL").fetchall())


def _drop_texts(connection: Connection, rows: Sequence[Any]) -> None:
    for file_id, fold in rows:
        # A state that cannot be read is not shown either, and must not hold up the other files.
        with suppress(Malformed):
            if (bare := encode_state(decode_state(fold).without_texts())) != fold:
                connection.execute("UPDATE files SET fold=? WHERE id=?", (bare, file_id))
