"""Schema and statements of ``journal.db``: one table whose rows are never changed, and deleted only by age and number."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from mesh.base.db import Connection

SCHEMA = (
    """
    CREATE TABLE events(id INTEGER PRIMARY KEY AUTOINCREMENT, at_ms INTEGER NOT NULL, event TEXT NOT NULL, fields TEXT NOT NULL) STRICT;
    CREATE INDEX events_by_time ON events(at_ms);
    CREATE INDEX events_by_name ON events(event, at_ms);
    CREATE TRIGGER events_append_only BEFORE UPDATE ON events BEGIN SELECT RAISE(ABORT, 'the journal is append-only'); END;
    """,
)


@dataclass(frozen=True, slots=True)
class Entry:
    """One row of the journal.

    Attributes:
        fields: JSON values by name.
        number: Position in the journal, which only rises; 0 before the row is written.
    """

    at_ms: int
    event: str
    fields: Mapping[str, Any]
    number: int = 0


def append(connection: Connection, entries: Iterable[Entry]) -> None:
    """Add rows at the end."""
    rows = ((entry.at_ms, entry.event, json.dumps(entry.fields, separators=(",", ":"))) for entry in entries)
    connection.executemany("INSERT INTO events(at_ms, event, fields) VALUES(?, ?, ?)", rows)


def delete_beyond(connection: Connection, rows_max: int) -> None:
    """Delete all but the newest rows."""
    connection.execute("DELETE FROM events WHERE id <= (SELECT max(id) FROM events) - ?", (rows_max,))


def delete_before(connection: Connection, before_ms: int, limit: int) -> int:
    """Delete at most ``limit`` rows that are older than a time; returns their number."""
    connection.execute("DELETE FROM events WHERE id IN (SELECT id FROM events WHERE at_ms < ? LIMIT ?)", (before_ms, limit))
    return connection.changes()


def last_number(connection: Connection) -> int:
    """Return the number of the newest row, or 0."""
    return int(connection.execute("SELECT coalesce(max(id), 0) FROM events").get)


def first_number_since(connection: Connection, since_ms: int) -> int | None:
    """Return the lowest number of the rows since a time; times do not always rise, because a clock can be set back."""
    found = connection.execute("SELECT min(+id) FROM events INDEXED BY events_by_time WHERE at_ms >= ?", (since_ms,)).get
    return None if found is None else int(found)


def read_after(connection: Connection, number: int, limit: int) -> list[Entry]:
    """Read the rows after one, oldest first."""
    return _entries(connection.execute("SELECT at_ms, event, fields, id FROM events WHERE id > ? ORDER BY id LIMIT ?", (number, limit)))


def read_latest(connection: Connection, event: str, since_ms: int, equal: Mapping[str, str], limit: int) -> list[Entry]:
    """Read the rows of one event whose fields have the given values, newest first."""
    conditions = " AND json_extract(fields, ?) = ?" * len(equal)
    values = [part for name, value in equal.items() for part in (f"$.{name}", value)]
    statement = f"SELECT at_ms, event, fields, id FROM events WHERE event = ? AND at_ms >= ?{conditions} ORDER BY at_ms DESC, id DESC LIMIT ?"
    return _entries(connection.execute(statement, (event, since_ms, *values, limit)))


def _entries(rows: Iterable[Any]) -> list[Entry]:
    return [Entry(at_ms, event, json.loads(fields), number) for at_ms, event, fields, number in rows]
