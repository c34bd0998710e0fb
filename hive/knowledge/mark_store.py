"""The forgotten and the accepted lessons in ``hive.db``; they are stored as hashes only."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from hive.knowledge.marks import PAGE_FORGETTINGS, PAGES, Acceptance, Forgetting, pages_of
from mesh.base.clock import version_ms
from mesh.base.db import Connection
from mesh.base.errors import Refused

FORGOTTEN_MAX = 10_000
"""Forgotten lessons on record; ``lesson remove`` of one more is refused (``limit``)."""
ACCEPTED_MAX = 10_000
"""Lessons that are accepted on one machine; one more is refused (``limit``)."""

TABLES = """
ALTER TABLE forgotten RENAME TO old_forgotten;
CREATE TABLE forgotten(
  key BLOB PRIMARY KEY, generation INTEGER NOT NULL, before_ms INTEGER NOT NULL, serial INTEGER, erased INTEGER NOT NULL) WITHOUT ROWID;
INSERT INTO forgotten SELECT key, lifted_version IS NULL, before_ms, NULL, 1 FROM old_forgotten;
DROP TABLE old_forgotten;
CREATE INDEX forgotten_by_serial ON forgotten(serial);
CREATE TABLE accepted(serial INTEGER PRIMARY KEY AUTOINCREMENT, key BLOB NOT NULL UNIQUE, content BLOB NOT NULL, at_ms INTEGER NOT NULL);
"""  # noqa: E501
"""``serial`` orders the marks for publishing. It is NULL for what an older version forgot: the user meant one machine
then, so the others are not told. ``erased`` is 0 until the lesson is gone from the bytes of all files."""

COUNTED_IN_KEY = "(unit=:key OR source IN (SELECT source FROM also_counted WHERE unit=:key))"
"""Condition that selects the observations of one lesson."""
_NEXT_SERIAL = "(SELECT ifnull(max(serial), 0) + 1 FROM forgotten)"


@dataclass(frozen=True, slots=True)
class Marks:
    """All marks of this machine, by lesson key.

    Attributes:
        unerased: Forgotten lessons that may still be in files.
        local: Lessons that are forgotten on this machine only.
        pages: The record bodies to publish, by record key.
    """

    forgettings: dict[bytes, Forgetting]
    acceptances: dict[bytes, Acceptance]
    unerased: frozenset[bytes]
    local: frozenset[bytes]
    pages: dict[bytes, bytes]


def read(connection: Connection) -> Marks:
    """Read all marks."""
    rows: list[Any] = connection.execute("SELECT key, generation, before_ms, serial, erased FROM forgotten").fetchall()
    accepted: Any = connection.execute("SELECT serial, key, content, at_ms FROM accepted")
    forgettings = {row[0]: Forgetting(*row[:3]) for row in rows}
    acceptances = {row[0]: Acceptance(*row[1:]) for row in accepted}
    return Marks(
        forgettings,
        {acceptance.key: acceptance for acceptance in acceptances.values()},
        frozenset(row[0] for row in rows if not row[4]),
        frozenset(row[0] for row in rows if row[3] is None),
        pages_of({row[3]: forgettings[row[0]] for row in rows if row[3] is not None}, acceptances),
    )


def read_forgettings(connection: Connection) -> list[Forgetting]:
    """Read the forgotten lessons alone, oldest first; the rest of the database may be damaged."""
    rows: list[Any] = connection.execute(
        "SELECT key, generation, before_ms FROM forgotten NOT INDEXED ORDER BY +serial"
    ).fetchall()
    return [Forgetting(*row) for row in rows]


def forgetting(connection: Connection, key: bytes) -> Forgetting:
    """Read a lesson's mark; generation 0 if it was never forgotten."""
    row = connection.execute("SELECT generation, before_ms FROM forgotten WHERE key=?", (key,)).fetchone()
    return Forgetting(key, *(row or (0, 0)))


def may_learn(connection: Connection, key: bytes, at_ms: int) -> bool:
    """Return whether evidence of this time counts for a lesson."""
    mark = forgetting(connection, key)
    return not mark.holds and at_ms > mark.before_ms


def forget(connection: Connection, before_ms: Mapping[bytes, int]) -> None:
    """Forget lessons for the user; each key comes with the time up to which its evidence never counts again.

    Raises:
        Refused: That would make more than FORGOTTEN_MAX.
    """
    for key, at_ms in before_ms.items():
        known = forgetting(connection, key)
        if not _delete(connection, Forgetting(key, (known.generation + 1) | 1, max(at_ms, known.before_ms))):
            raise Refused(
                f"{FORGOTTEN_MAX} lessons are forgotten already",
                reason="limit",
                hint="learn one again by hand to make room",
            )


def _delete(connection: Connection, mark: Forgetting) -> bool:
    """Store a mark and delete the lesson; False if there is no room for the mark."""
    key = mark.key
    if (
        connection.execute("SELECT count(*) FROM forgotten").get >= FORGOTTEN_MAX
        and not forgetting(connection, key).before_ms
    ):
        connection.execute(
            "DELETE FROM forgotten WHERE key=(SELECT key FROM forgotten WHERE generation%2=0 AND erased ORDER BY "
            "serial LIMIT 1)"
        )
        if not connection.changes():
            return False
    connection.execute(
        f"INSERT OR REPLACE INTO forgotten VALUES(?,?,?,{_NEXT_SERIAL},0)",
        (key, mark.generation, max(1, mark.before_ms)),
    )
    connection.execute(f"DELETE FROM observations WHERE {COUNTED_IN_KEY}", {"key": key})
    connection.execute("DELETE FROM units WHERE key=:key; DELETE FROM imported WHERE key=:key", {"key": key})
    withdraw(connection, key, mark.before_ms)
    return True


def merge(
    connection: Connection,
    forgettings: Iterable[Forgetting],
    own: Iterable[Acceptance],
    tombstones: Mapping[bytes, int],
) -> None:
    """Apply the marks that are in the mesh.

    Args:
        connection: The writer, in a transaction.
        forgettings: Those of all this person's machines.
        own: The acceptances that this machine published. Newer ones show that the database was restored; they can end
            a stored acceptance, but never make one.
        tombstones: Versions of the lesson records that this machine withdrew, which is how older versions forget.
    """
    for mark in forgettings:
        known = forgetting(connection, mark.key)
        if mark.generation > known.generation:
            _delete(connection, Forgetting(mark.key, mark.generation, max(mark.before_ms, known.before_ms)))
    for key, version in tombstones.items():
        if not forgetting(connection, key).before_ms and _delete(connection, Forgetting(key, 1, version_ms(version))):
            connection.execute("UPDATE forgotten SET serial=NULL WHERE key=?", (key,))
    for newer in own:
        if connection.execute(
            "SELECT 1 FROM accepted WHERE key=? AND content!=? AND at_ms<?", (newer.key, newer.content_id, newer.at_ms)
        ).get:
            withdraw(connection, newer.key, newer.at_ms + 1)


def repeat(connection: Connection, keys: Iterable[bytes]) -> None:
    """Publish old forgettings again, because a machine that missed them still has the lessons; half of the pages at a
    time.
    """
    half = (PAGES - 1) * PAGE_FORGETTINGS // 2
    for key in sorted(keys)[:half]:
        connection.execute(
            f"UPDATE forgotten SET serial={_NEXT_SERIAL} WHERE key=? AND serial < {_NEXT_SERIAL} - ?", (key, half)
        )


def lift(connection: Connection, key: bytes) -> None:
    """Let a forgotten lesson be learned again, from new evidence."""
    connection.execute("UPDATE forgotten SET generation=0 WHERE key=? AND serial IS NULL", (key,))
    connection.execute(
        f"UPDATE forgotten SET generation=generation+1, serial={_NEXT_SERIAL} WHERE key=? AND generation%2", (key,)
    )


def lift_all(connection: Connection) -> int:
    """Let all forgotten lessons be learned again, from new evidence; returns their number."""
    rows: list[Any] = connection.execute("SELECT key FROM forgotten WHERE generation%2 ORDER BY serial").fetchall()
    for (key,) in rows:
        lift(connection, key)
    return len(rows)


def set_erased(connection: Connection, marks: Iterable[Forgetting]) -> None:
    """Record that forgotten lessons are gone from all files."""
    connection.executemany(
        "UPDATE forgotten SET erased=1 WHERE key=? AND generation=?", [(mark.key, mark.generation) for mark in marks]
    )


def forget_in_copy(connection: Connection, marks: Iterable[Forgetting]) -> None:
    """Forget lessons in a database with the first schema."""
    for mark in marks:
        connection.execute(
            "DELETE FROM units WHERE key=:k; DELETE FROM observations WHERE unit=:k; "
            "INSERT OR REPLACE INTO forgotten VALUES(:k,:ms,NULL)",
            {"k": mark.key, "ms": mark.before_ms},
        )


def accept(connection: Connection, key: bytes, content_id: bytes, now_ms: int) -> None:
    """Accept one content of a lesson, in place of any other.

    Raises:
        Refused: ACCEPTED_MAX other lessons are accepted already.
    """
    if connection.execute("SELECT count(*) FROM accepted WHERE key!=?", (key,)).get >= ACCEPTED_MAX:
        connection.execute("DELETE FROM accepted WHERE serial=(SELECT min(serial) FROM accepted WHERE content=x'')")
        if not connection.changes():
            raise Refused(
                f"{ACCEPTED_MAX} lessons are accepted already",
                reason="limit",
                hint="forget some: hivemesh lesson remove ID",
            )
    _put_acceptance(connection, key, content_id, now_ms)


def withdraw(connection: Connection, key: bytes, now_ms: int) -> None:
    """End a lesson's acceptance, if it has one."""
    if connection.execute("SELECT content FROM accepted WHERE key=?", (key,)).get:
        _put_acceptance(connection, key, b"", now_ms)


def _put_acceptance(connection: Connection, key: bytes, content_id: bytes, now_ms: int) -> None:
    last_ms = connection.execute("SELECT at_ms FROM accepted WHERE key=?", (key,)).get or 0
    connection.execute(
        "INSERT OR REPLACE INTO accepted(key, content, at_ms) VALUES(?,?,?)",
        (key, content_id, max(now_ms, last_ms + 1)),
    )
