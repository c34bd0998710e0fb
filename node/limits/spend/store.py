"""Database ``spend.db``: the entries of this machine and of the owner's others, and their sums by day.

The sums are derived in the transaction that changes an entry, so that a year is read from few rows.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, timedelta
from typing import Any, NamedTuple

from mesh.base.db import Connection
from node.base.config.project_names import former_name
from node.base.messages.spend import PAGE_ENTRIES_MAX, Entries, Entry
from node.limits.spend.entries import Amount, Place
from node.limits.spend.periods import Calendar

HERE = b""
"""Stands for this machine, whose id may change."""
ENTRIES_MAX = 4_000_000
"""Entries of all machines; beyond it the oldest are deleted once a day."""
SCHEMA = (
    """
    CREATE TABLE sessions(id INTEGER PRIMARY KEY, agent TEXT NOT NULL, session TEXT NOT NULL, UNIQUE(agent, session)) STRICT;
    CREATE TABLE entries(
        slot INTEGER NOT NULL, node BLOB NOT NULL, session INTEGER NOT NULL, model TEXT NOT NULL, project TEXT NOT NULL,
        micro INTEGER NOT NULL, tokens INTEGER NOT NULL, unpriced INTEGER NOT NULL, priced INTEGER NOT NULL, serial INTEGER NOT NULL,
        PRIMARY KEY(slot, node, session, model)) STRICT, WITHOUT ROWID;
    CREATE INDEX entries_of_session ON entries(session);
    CREATE INDEX own_entries ON entries(serial) WHERE serial>0;
    CREATE TABLE days(
        day TEXT NOT NULL, node BLOB NOT NULL, project TEXT NOT NULL, model TEXT NOT NULL, micro INTEGER NOT NULL,
        tokens INTEGER NOT NULL, unpriced INTEGER NOT NULL, sessions TEXT NOT NULL, PRIMARY KEY(day, node, project, model)) STRICT, WITHOUT ROWID;
    CREATE TABLE serials(node BLOB PRIMARY KEY, serial INTEGER NOT NULL) STRICT, WITHOUT ROWID;
    CREATE TABLE zone(fingerprint TEXT NOT NULL) STRICT;
    """,  # noqa: E501
    """
    CREATE TABLE totals(here INTEGER PRIMARY KEY, micro REAL NOT NULL, tokens REAL NOT NULL) STRICT;
    INSERT INTO totals SELECT 0, total(micro), total(tokens) FROM entries WHERE node!=x'';
    INSERT INTO totals SELECT 1, total(micro), total(tokens) FROM entries WHERE node=x'';
    CREATE TRIGGER entry_added AFTER INSERT ON entries BEGIN
        UPDATE totals SET micro=micro+new.micro, tokens=tokens+new.tokens WHERE here=(new.node=x'');
    END;
    CREATE TRIGGER entry_raised AFTER UPDATE ON entries BEGIN
        UPDATE totals SET micro=micro+new.micro-old.micro, tokens=tokens+new.tokens-old.tokens WHERE here=(new.node=x'');
    END;
    """,  # noqa: E501
    """
    ALTER TABLE entries ADD COLUMN high INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE days ADD COLUMN guessed INTEGER NOT NULL DEFAULT 0;
    DELETE FROM zone;
    """,
)
_GUESSED = "iif(unpriced, max(0, iif(high, high, tokens) - micro), 0)"
"""The estimate that limits add to an entry without a price. An older version does not tell the kinds of its tokens, so
they count at a dollar a million, the highest price of a cached one."""
_PUT = (
    "INSERT INTO entries VALUES(?,?,?,?,?,?,?,?,?,?,?) ON CONFLICT DO UPDATE SET micro=max(micro, excluded.micro), "
    "tokens=max(tokens, excluded.tokens), unpriced=excluded.unpriced, priced=excluded.priced, serial=excluded.serial, "
    "high=excluded.high"
)


class Sum(NamedTuple):
    """Use under one key.

    Attributes:
        unpriced: Models without a price.
        sessions: Number of sessions and tasks.
        guessed: What the use without a price adds at the highest known prices.
    """

    key: Any
    micro: int
    tokens: int
    unpriced: frozenset[str]
    sessions: int
    guessed: int = 0


def _session_id(connection: Connection, agent: str, session: str) -> int:
    connection.execute("INSERT OR IGNORE INTO sessions(agent, session) VALUES(?,?)", (agent, session))
    found: int = connection.execute("SELECT id FROM sessions WHERE agent=? AND session=?", (agent, session)).get
    return found


def serial_of(connection: Connection, node: bytes) -> int:
    """Return the serial number up to which a machine's entries are stored."""
    return connection.execute("SELECT serial FROM serials WHERE node=?", (node,)).get or 0


def booked(connection: Connection, agent: str, session: str) -> dict[Place, Amount]:
    """Return this machine's amounts of a session."""
    rows = connection.execute(
        "SELECT slot, model, priced, tokens, unpriced, micro, high FROM sessions s JOIN entries e ON e.session=s.id "
        "WHERE agent=? AND s.session=? AND node=?",
        (agent, session, HERE),
    )
    return {
        (slot, model): Amount(priced, tokens, bool(unpriced), micro, high)
        for slot, model, priced, tokens, unpriced, micro, high in rows
    }


def put_own(
    connection: Connection, agent: str, session: str, project: str, amounts: Mapping[Place, Amount], now_ms: int
) -> None:
    """Store amounts of this machine; their serial numbers follow the clock, so that they rise also after a loss of the
    file.
    """
    if amounts:
        number, serial = _session_id(connection, agent, session), max(serial_of(connection, HERE), now_ms * 1000)
        for (slot, model), one in amounts.items():
            serial += 1
            connection.execute(
                _PUT,
                (slot, HERE, number, model, project, one.micro, one.tokens, one.unpriced, one.priced, serial, one.high),
            )
        connection.execute("REPLACE INTO serials VALUES(?,?)", (HERE, serial))


def put_heard(connection: Connection, calendar: Calendar, node: bytes, page: Entries) -> None:
    """Store entries of another machine."""
    for one in page.entries:
        connection.execute(
            _PUT,
            (
                one.slot,
                node,
                _session_id(connection, one.agent, one.session),
                one.model,
                one.project,
                one.micro,
                one.tokens,
                one.unpriced,
                0,
                0,
                one.high,
            ),
        )
    connection.execute("REPLACE INTO serials VALUES(?,?)", (node, page.serial))
    sum_days(connection, calendar, (one.slot for one in page.entries))


def own_after(connection: Connection, serial: int) -> Entries:
    """Return the next entries of this machine."""
    rows: list[Any] = connection.execute(
        "SELECT agent, s.session, slot, model, project, micro, tokens, unpriced, serial, high FROM entries e "
        "JOIN sessions s ON s.id=e.session "
        "WHERE serial>0 AND serial>? ORDER BY serial LIMIT ?",
        (serial, PAGE_ENTRIES_MAX),
    ).fetchall()
    entries = tuple(
        Entry(a, s, slot, m, p, micro, tokens, bool(unpriced), high)
        for a, s, slot, m, p, micro, tokens, unpriced, _, high in rows
    )
    return Entries(entries, rows[-1][8] if rows else serial_of(connection, HERE))


def unpriced_here(connection: Connection) -> list[tuple[str, str]]:
    """List the sessions of this machine that lack a price."""
    return list(
        connection.execute(
            "SELECT agent, session FROM sessions WHERE id IN (SELECT session FROM entries WHERE serial>0 AND unpriced)"
        )
    )


def sum_days(connection: Connection, calendar: Calendar, slots: Iterable[int]) -> None:
    """Derive the sums of the days in which some slots lie."""
    for day in set(map(calendar.day_of, set(slots))):
        connection.execute(
            "REPLACE INTO days SELECT ?, node, project, model, sum(micro), sum(tokens), max(unpriced), "
            f"group_concat(DISTINCT session), sum({_GUESSED}) "
            "FROM entries WHERE slot>=? AND slot<? GROUP BY node, project, model",
            (day.isoformat(), calendar.first_slot(day), calendar.first_slot(day + timedelta(1))),
        )


def has_zone(connection: Connection, calendar: Calendar) -> bool:
    """Return whether the sums are those of a calendar's days."""
    return bool(connection.execute("SELECT fingerprint FROM zone").get == calendar.fingerprint())


def sum_all_days(connection: Connection, calendar: Calendar) -> None:
    """Derive all sums again."""
    connection.execute("DELETE FROM days; DELETE FROM zone; INSERT INTO zone VALUES(?)", (calendar.fingerprint(),))
    sum_days(connection, calendar, [slot for (slot,) in connection.execute("SELECT DISTINCT slot FROM entries")])


def prune(connection: Connection, calendar: Calendar) -> None:
    """Delete the oldest entries beyond ENTRIES_MAX."""
    if (
        slot := connection.execute("SELECT slot FROM entries ORDER BY slot DESC LIMIT 1 OFFSET ?", (ENTRIES_MAX,)).get
    ) is not None:
        connection.execute(
            "DELETE FROM entries WHERE slot<=?; DELETE FROM days WHERE day<=?",
            (slot, calendar.day_of(slot).isoformat()),
        )
        connection.execute(
            "DELETE FROM sessions WHERE NOT EXISTS(SELECT 1 FROM entries WHERE entries.session=sessions.id)"
        )
        sum_days(connection, calendar, [slot])


def totals(connection: Connection, *, here: bool) -> tuple[float, float]:
    """Return all millionths of dollars and tokens that were ever stored, of this machine or of the others; pruning
    lowers neither.
    """
    micro, tokens = connection.execute("SELECT micro, tokens FROM totals WHERE here=?", (here,)).get
    return micro, tokens


def of_sessions(connection: Connection, agent: str, first: str, last: str) -> Sum:
    """Return the use of the sessions whose ids lie in a range, on all machines."""
    rows: list[Any] = connection.execute(
        f"SELECT model, sum(micro), sum(tokens), max(unpriced), sum({_GUESSED}) "
        "FROM sessions s JOIN entries e ON e.session=s.id "
        "WHERE agent=? AND s.session BETWEEN ? AND ? GROUP BY model",
        (agent, first, last),
    ).fetchall()
    return Sum(
        "",
        sum(row[1] for row in rows),
        sum(row[2] for row in rows),
        frozenset(row[0] for row in rows if row[3]),
        1,
        sum(row[4] for row in rows),
    )


def by_project(connection: Connection, node: bytes, first: int, end: int) -> list[Any]:
    """List one machine's use in a range of slots: project, cost, tokens, whether unpriced, last slot, last serial
    number.
    """
    return connection.execute(
        "SELECT project, sum(micro), sum(tokens), max(unpriced), max(slot), max(serial) FROM entries WHERE slot>=? "
        "AND slot<? AND node=? "
        "GROUP BY project ORDER BY 2 DESC, 3 DESC, 1",
        (first, end, node),
    ).fetchall()


def count_sessions_elsewhere(project: str, connection: Connection) -> int:
    """Count the sessions of a project on other machines, without tasks."""
    found: int = connection.execute(
        "SELECT count(DISTINCT id) FROM entries JOIN sessions ON id=entries.session"
        " WHERE node!=x'' AND project=? AND agent!='task'",
        (project,),
    ).get
    return found


def sums(
    connection: Connection,
    calendar: Calendar,
    by: str,
    first: int,
    last_day: date,
    project: str | None,
    clones: Sequence[str] = (),
) -> list[Sum]:
    """Sum up the use from a slot to the end of a day.

    Args:
        connection: Any connection.
        calendar: The calendar of the stored sums.
        by: ``project``, ``node``, ``model`` or ``day``; empty for one sum, without a number of sessions.
        first: The first slot.
        last_day: The last day.
        project: The only project, or None for all. Its former name counts too, and for a former name all that had it.
        clones: Its other names.
    """
    assert by in ("project", "node", "model", "day", ""), by
    day = calendar.day_of(first)
    whole = day if calendar.first_slot(day) == first else day + timedelta(1)
    rows = connection.execute(
        f"SELECT {by or 'NULL'}, sum(micro), sum(tokens), group_concat(DISTINCT iif(unpriced, hex(model), NULL)), "
        f"{'group_concat(sessions)' if by else 'NULL'}, sum(guessed) "
        "FROM (SELECT * FROM days WHERE day BETWEEN ?1 AND ?2 UNION ALL "
        f"SELECT ?3, node, project, model, micro, tokens, unpriced, session, {_GUESSED} "
        "FROM entries WHERE slot>=?4 AND slot<?5) "
        f"WHERE ?6 IS NULL OR project IN (?6, ?7) OR project GLOB ?6 || '--{'[0-9a-f]' * 8}' "
        "OR project IN (SELECT value FROM json_each(?8)) "
        f"{f'GROUP BY {by}' if by else ''}",
        (
            whole.isoformat(),
            last_day.isoformat(),
            day.isoformat(),
            first,
            calendar.first_slot(whole),
            project,
            project and former_name(project),
            json.dumps(clones),
        ),
    )
    return [
        Sum(
            key,
            micro,
            tokens,
            frozenset(bytes.fromhex(one).decode() for one in models.split(",")) if models else frozenset(),
            len(set(ids.split(","))) if ids else 0,
            guessed,
        )
        for key, micro, tokens, models, ids, guessed in rows
        if micro is not None
    ]
