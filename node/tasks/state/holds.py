"""The table of holds in ``tasks.db``. Contains only SQL.

A hold is in force while its ``round`` is above ``ended``. Both only rise, so machines agree in whatever order they
learn of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from mesh.base.db import Connection
from node.base.messages.hold import FLEET, MACHINE, PROJECT, Hold, HoldEnd

SCHEMA = """
    CREATE TABLE hold (
        id BLOB PRIMARY KEY, round INTEGER NOT NULL DEFAULT 0, ended INTEGER NOT NULL DEFAULT 0, ended_ms INTEGER NOT NULL DEFAULT 0,
        scope INTEGER NOT NULL DEFAULT 0, target TEXT NOT NULL DEFAULT '', reason TEXT NOT NULL DEFAULT '', author TEXT NOT NULL DEFAULT '',
        since_ms INTEGER NOT NULL DEFAULT 0, by_agent INTEGER NOT NULL DEFAULT 0, own INTEGER NOT NULL DEFAULT 0
    ) STRICT, WITHOUT ROWID;
    CREATE INDEX hold_in_force ON hold (scope, since_ms) WHERE round > ended;
    """  # noqa: E501
STOP_SCHEMA = "ALTER TABLE hold ADD COLUMN is_stop INTEGER NOT NULL DEFAULT 0;"
ENDED_MAX = 1_000
"""Ended holds that are remembered; the oldest is forgotten, and a machine that was away since then can bring it back.
"""
_IN_FORCE = (
    "SELECT id, round, scope, target, reason, author, since_ms, by_agent, own, is_stop FROM hold WHERE round > ended"
)


@dataclass(frozen=True, slots=True)
class StoredHolds:
    """Content of the table.

    Attributes:
        in_force: The widest first, then the oldest.
        own: Ids of those that were set on this machine.
        ended: The last ended round of each hold, and the time at which that was stored; newest first.
    """

    in_force: tuple[Hold, ...] = ()
    own: frozenset[bytes] = frozenset()
    ended: Mapping[bytes, tuple[int, int]] = field(default_factory=dict)


def read_holds(connection: Connection) -> StoredHolds:
    """Read the whole table."""
    rows: list[tuple[Any, ...]] = connection.execute(f"{_IN_FORCE} ORDER BY scope, since_ms, id").fetchall()
    ended = connection.execute("SELECT id, ended, ended_ms FROM hold WHERE ended > 0 ORDER BY ended_ms DESC, id")
    return StoredHolds(
        tuple(map(_hold, rows)),
        frozenset(row[0] for row in rows if row[8]),
        {id_: (last, at_ms) for id_, last, at_ms in ended},
    )


def hold_on(connection: Connection, names: Sequence[str]) -> Hold | None:
    """Read the widest hold that keeps the tasks of a project with these names from starting here."""
    is_of_project = f"scope = ? AND target IN ({', '.join('?' * len(names))})"
    query = f"{_IN_FORCE} AND (scope IN (?, ?) OR ({is_of_project})) ORDER BY scope, since_ms LIMIT 1"
    return next(map(_hold, connection.execute(query, (FLEET, MACHINE, PROJECT, *names)).fetchall()), None)


def put_holds(
    connection: Connection, holds: Iterable[Hold], ends: Iterable[HoldEnd], now_ms: int, *, own: bool = False
) -> None:
    """Write holds and ends, unless a later round is stored; a stored hold keeps its scope."""
    connection.executemany(
        "INSERT INTO hold (id, round, scope, target, reason, author, since_ms, by_agent, is_stop, own)"
        " VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
        " ON CONFLICT DO UPDATE SET round = excluded.round, reason = excluded.reason, author = excluded.author, "
        "since_ms = excluded.since_ms, is_stop = excluded.is_stop,"
        " by_agent = excluded.by_agent, scope = iif(round, scope, excluded.scope), target = iif(round, target, "
        "excluded.target)"
        " WHERE excluded.round > round",
        [
            (one.id, one.round, one.scope, one.target, one.reason, one.by, one.since_ms, one.by_agent, one.is_stop, own)
            for one in holds
        ],
    )
    connection.executemany(
        "INSERT INTO hold (id, ended, ended_ms) VALUES (?, ?, ?)"
        " ON CONFLICT DO UPDATE SET ended = excluded.ended, ended_ms = excluded.ended_ms WHERE excluded.ended > ended",
        [(one.id, one.round, now_ms) for one in ends],
    )
    connection.execute(
        "DELETE FROM hold WHERE id IN (SELECT id FROM hold WHERE round <= ended ORDER BY ended_ms DESC LIMIT -1 "
        "OFFSET ?)",
        (ENDED_MAX,),
    )


def _hold(row: tuple[Any, ...]) -> Hold:
    id_, round_, scope, target, reason, author, since_ms, by_agent, _, is_stop = row
    return Hold(id_, round_, scope, target, reason, author, since_ms, bool(by_agent), is_stop=bool(is_stop))
