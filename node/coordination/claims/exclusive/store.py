"""Schema and statements of ``keeper.db``: the registers, a keeper's tables, and this machine's exclusive claims."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from mesh.base.db import Connection
from mesh.base.errors import Damaged
from node.base.messages.keeper import Vote
from node.coordination.claims.exclusive.core import Standing, Stored
from node.coordination.claims.exclusive.held_periods import HeldPeriod
from node.coordination.claims.exclusive.holder import Own
from node.coordination.claims.exclusive.keeper import Grant, Office
from node.coordination.claims.exclusive.turn import Save

SCHEMA = (
    """
    CREATE TABLE store(id BLOB NOT NULL) STRICT;
    CREATE TABLE boot(repository BLOB PRIMARY KEY, boot TEXT NOT NULL) STRICT, WITHOUT ROWID;
    CREATE TABLE state(repository BLOB NOT NULL, part TEXT NOT NULL, key TEXT NOT NULL, value BLOB NOT NULL, PRIMARY KEY(repository, part, key)) STRICT;
    INSERT INTO store VALUES(randomblob(8));
    """,  # noqa: E501
)
_SHAPES: dict[str, type] = {
    "standing": Standing,
    "vote": Vote,
    "office": Office,
    "grant": Grant,
    "own": Own,
    "tenure": HeldPeriod,
}


def read_id(connection: Connection) -> bytes:
    """Read the database's id."""
    return bytes(next(iter(connection.execute("SELECT id FROM store")))[0])


def read_boots(connection: Connection) -> dict[bytes, str]:
    """Map each repository to the boot whose steady clock its rows refer to."""
    return {row[0]: row[1] for row in connection.execute("SELECT repository, boot FROM boot")}


def read_rows(repository: bytes, connection: Connection) -> Stored:
    """Read the rows of a repository.

    Raises:
        Damaged: One cannot be decoded.
    """
    stored = Stored()
    lists: dict[str, list[Any]] = {"grant": stored.grants, "own": stored.own, "tenure": stored.periods}
    for part, value in list(connection.execute("SELECT part, value FROM state WHERE repository = ?", (repository,))):
        try:
            row: Any = msgspec.msgpack.decode(value, type=_SHAPES[part])
        except (msgspec.DecodeError, KeyError):
            raise Damaged(
                "keeper.db has a row that cannot be read",
                path=connection.filename,
                hint="stop the node and move the file away",
            ) from None
        if part in lists:
            lists[part].append(row)
        else:
            setattr(stored, part, row)
    return stored


def write_rows(repository: bytes, boot: str, saves: Iterable[Save], connection: Connection) -> None:
    """Store and delete rows of a repository."""
    connection.execute("INSERT OR REPLACE INTO boot VALUES(?, ?)", (repository, boot))
    for save in saves:
        if save.value is None:
            connection.execute(
                "DELETE FROM state WHERE repository = ? AND part = ? AND key = ?", (repository, save.table, save.key)
            )
        else:
            connection.execute(
                "INSERT OR REPLACE INTO state VALUES(?, ?, ?, ?)",
                (repository, save.table, save.key, msgspec.msgpack.encode(save.value)),
            )


def void(connection: Connection) -> None:
    """Delete all claims and change the id, so that this machine begins a new epoch wherever it is the keeper."""
    connection.execute(
        "DELETE FROM state WHERE part IN ('office', 'grant', 'own', 'vote'); UPDATE store SET id = randomblob(8)"
    )
