"""Schema and statements of ``journal.db``: one table whose rows are deleted only by age and number, and changed only to
erase texts.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from mesh.base.db import Connection
from mesh.base.errors import Damaged
from mesh.base.readonly_db import WholeFile

SCHEMA = (
    """
    CREATE TABLE events(id INTEGER PRIMARY KEY AUTOINCREMENT, at_ms INTEGER NOT NULL, event TEXT NOT NULL, fields TEXT NOT NULL) STRICT;
    CREATE INDEX events_by_time ON events(at_ms);
    CREATE INDEX events_by_name ON events(event, at_ms);
    CREATE TRIGGER events_append_only BEFORE UPDATE ON events BEGIN SELECT RAISE(ABORT, 'the journal is append-only'); END;
    """,  # noqa: E501
    """
    CREATE INDEX amendments ON events(json_extract(fields, '$.decision')) WHERE event = 'gate.amended';
    CREATE INDEX decisions ON events(json_extract(fields, '$.decision')) WHERE event = 'gate.decided';
    """,
)
AMENDMENTS_MAX = 64
"""Later rows that are read of one decision; the oldest further ones are ignored."""
_SCANNED_ROWS = 100
"""Rows that a scan reads in one transaction, so that a slow reader holds up neither checkpoints nor other threads."""
_STATEMENT_MS = 600_000
_DECIDED = f"""
    SELECT '[' || at_ms || ',' || fields || ',[' || coalesce((
        SELECT group_concat(fields) FROM (
            SELECT later.fields FROM events AS later INDEXED BY amendments WHERE later.event = 'gate.amended' AND later.id > events.id
            AND json_extract(later.fields, '$.decision') = json_extract(events.fields, '$.decision') ORDER BY later.id DESC LIMIT {AMENDMENTS_MAX}
        )), '') || ']]' FROM events"""  # noqa: E501

DecisionRows = tuple[int, dict[str, Any], list[dict[str, Any]]]
"""Time and fields of a ``gate.decided`` row, and the fields of its ``gate.amended`` rows in their order."""


class DecisionFilter(NamedTuple):
    """A choice of decisions.

    Attributes:
        session: Start of the id of a session or task.
        pid: Process of a session.
    """

    since_ms: int = 0
    project: str | None = None
    session: str | None = None
    pid: int | None = None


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
    connection.execute(
        "DELETE FROM events WHERE id IN (SELECT id FROM events WHERE at_ms < ? LIMIT ?)", (before_ms, limit)
    )
    return connection.changes()


def last_number(connection: Connection) -> int:
    """Return the number of the newest row, or 0."""
    return int(connection.execute("SELECT coalesce(max(id), 0) FROM events").get)


def first_number_since(connection: Connection, since_ms: int) -> int | None:
    """Return the lowest number of the rows since a time; times do not always rise, because a clock can be set back."""
    found = connection.execute(
        "SELECT min(+id) FROM events INDEXED BY events_by_time WHERE at_ms >= ?", (since_ms,)
    ).get
    return None if found is None else int(found)


def read_after(connection: Connection, number: int, limit: int) -> list[Entry]:
    """Read the rows after one, oldest first."""
    return _entries(
        connection.execute(
            "SELECT at_ms, event, fields, id FROM events WHERE id > ? ORDER BY id LIMIT ?", (number, limit)
        )
    )


def read_latest(connection: Connection, event: str, since_ms: int, equal: Mapping[str, str], limit: int) -> list[Entry]:
    """Read the rows of one event whose fields have the given values, newest first."""
    conditions = " AND json_extract(fields, ?) = ?" * len(equal)
    values = [part for name, value in equal.items() for part in (f"$.{name}", value)]
    statement = (
        f"SELECT at_ms, event, fields, id FROM events WHERE event = ? AND at_ms >= ?{conditions} ORDER BY at_ms DESC, "
        "id DESC LIMIT ?"
    )
    return _entries(connection.execute(statement, (event, since_ms, *values, limit)))


def rewrite(
    connection: Connection, numbers: Iterable[int], change: Callable[[Mapping[str, Any]], Mapping[str, Any]]
) -> None:
    """Replace the fields of the rows that still exist."""
    for number in numbers:
        for entry in _entries(
            connection.execute("SELECT at_ms, event, fields, id FROM events WHERE id = ?", (number,))
        ):
            fields = json.dumps(change(entry.fields), separators=(",", ":"))
            connection.execute("REPLACE INTO events VALUES(?, ?, ?, ?)", (number, entry.at_ms, entry.event, fields))


# The functions below block, and open the file themselves, so that a thread or another process can use them. They raise
# Damaged.


def read_backwards(path: Path, is_wanted: Callable[[str | None, str], bool]) -> Iterator[list[Entry]]:
    """Read rows in pages, newest first; ``is_wanted`` gets the subject of a decision, or None, and the fields before
    they are parsed.
    """
    statement = """SELECT CASE event WHEN 'gate.decided' THEN CAST(json_extract(fields, '$.subject') AS TEXT) END, at_ms, event, fields, id
        FROM events WHERE id >= ?1 AND id < ?1 + ?2 ORDER BY id DESC"""  # noqa: E501

    def page(first: int, connection: Connection) -> list[Any]:
        return connection.execute(statement, (first, _SCANNED_ROWS)).fetchall()

    with closing(WholeFile(path, changing=True)) as file:
        for first in _pages(file, 0)[::-1]:
            try:
                yield _entries(
                    row[1:]
                    for row in file.read(partial(page, first), time_ms_max=_STATEMENT_MS)
                    if is_wanted(row[0], row[3])
                )
            except ValueError:
                raise _damaged(file) from None


def read_decisions(
    path: Path, wanted: DecisionFilter, *, newest_first: bool = False, parse: Callable[[str], Any] = json.loads
) -> Iterator[DecisionRows]:
    """Read decisions; rows from before ``since_ms`` are among them if the clock was set back. ``parse`` gets each page
    as a JSON array.
    """
    statement = f"""{_DECIDED} NOT INDEXED WHERE id >= ?1 AND id < ?1 + {_SCANNED_ROWS} AND event = 'gate.decided'
        AND (?2 IS NULL OR json_extract(fields, '$.project') = ?2)
        AND (?3 IS NULL OR instr(json_extract(fields, '$.session'), ?3) = 1 OR instr(json_extract(fields, '$.task'), ?3) = 1)
        AND (?4 IS NULL OR instr(?4, json_quote(json_extract(fields, '$.session')))) ORDER BY id"""  # noqa: E501
    of_process = """SELECT DISTINCT json_quote(json_extract(fields, '$.session')) FROM events
        WHERE event IN ('session.started', 'session.status', 'session.ended') AND json_extract(fields, '$.pid') = ?"""
    step = -1 if newest_first else 1
    with closing(WholeFile(path, changing=True)) as file:
        sessions = None if wanted.pid is None else json.dumps(_select(file, of_process, wanted.pid))
        for first in _pages(file, wanted.since_ms)[::step]:
            for at_ms, fields, later in _select(
                file, statement, first, wanted.project, wanted.session, sessions, parse=parse
            )[::step]:
                yield at_ms, fields, later[::-1]


def find_decisions(path: Path, start: str) -> list[DecisionRows]:
    """Read at most two decisions whose ids start with a text."""
    statement = (
        f"{_DECIDED} INDEXED BY decisions WHERE event = 'gate.decided' AND json_extract(fields, "
        "'$.decision') BETWEEN ? AND ? LIMIT 2"
    )
    with closing(WholeFile(path, changing=True)) as file:
        return [
            (at_ms, fields, later[::-1])
            for at_ms, fields, later in _select(file, statement, start, start + "\U0010ffff")
        ]


def _pages(file: WholeFile, since_ms: int) -> range:
    first, last = file.read(
        lambda connection: (first_number_since(connection, since_ms), last_number(connection)),
        time_ms_max=_STATEMENT_MS,
    )
    return range(last + 1 if first is None else first, last + 1, _SCANNED_ROWS)


def _select(
    file: WholeFile, statement: str, *values: str | int | None, parse: Callable[[str], Any] = json.loads
) -> list[Any]:
    """Run a statement whose rows are JSON texts; to parse them together takes half the time."""
    try:
        texts = file.read(
            lambda connection: [text for (text,) in connection.execute(statement, values)], time_ms_max=_STATEMENT_MS
        )
        return list(parse(f"[{','.join(texts)}]"))
    except ValueError:
        raise _damaged(file) from None


def _damaged(file: WholeFile) -> Damaged:
    return Damaged(f"{file.path} is damaged", path=str(file.path), hint="stop the node, and move the file away")


def _entries(rows: Iterable[Any]) -> list[Entry]:
    return [Entry(at_ms, event, json.loads(fields), number) for at_ms, event, fields, number in rows]
