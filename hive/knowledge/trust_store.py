"""Tables of ``hive.db`` for the trust in other people and the muted lessons; neither leaves this machine."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

import trio

from hive.knowledge.trust import UNNAMED, WEIGHTS, Trust
from hive.knowledge.view import View
from mesh.base.db import Connection, Database
from mesh.base.errors import Refused, Usage
from mesh.base.names import OwnerId

MUTED_MAX = 10_000
"""Muted lessons; ``hive mute`` of one more is refused (``limit``)."""

TABLES = """
CREATE TABLE IF NOT EXISTS trust(
  owner BLOB PRIMARY KEY, level TEXT NOT NULL, muted INTEGER NOT NULL, overrides INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS muted(key BLOB PRIMARY KEY) WITHOUT ROWID;
"""


class TrustStore:
    """Keeps a view's trust and muted lessons; each change is on disk before the view has it."""

    def __init__(self, database: Database, view: View, on_change: Callable[[], None] = lambda: None) -> None:
        self._database = database
        self._view = view
        self._on_change = on_change
        self._writing = trio.Lock()
        rows: list[tuple[Any, ...]] = database.reader.execute("SELECT owner, level, muted, overrides FROM trust").fetchall()
        view.trust = {OwnerId(owner): Trust(level, bool(muted), overrides) for owner, level, muted, overrides in rows}
        view.muted = frozenset(key for (key,) in database.reader.execute("SELECT key FROM muted"))

    async def set_level(self, owner: OwnerId, level: str) -> None:
        """Give a person a level, which ends their quarantine and unmutes them.

        Raises:
            Usage: There is no such level.
        """
        if level not in WEIGHTS:
            raise Usage("the trust must be high, normal or none")
        await self._change([owner], lambda _: Trust(level))

    async def mute_person(self, owner: OwnerId, *, muted: bool) -> None:
        """Mute or unmute a person; their level stays."""
        await self._change([owner], lambda trust: replace(trust, muted=muted, overrides=0))

    async def overridden(self, owners: Collection[OwnerId]) -> None:
        """Record that the user approved a call against the caution of these people."""
        if owners:
            await self._change(owners, Trust.overridden)

    async def mute_lesson(self, key: bytes, *, muted: bool) -> None:
        """Mute or unmute a lesson; its counters go on.

        Raises:
            Refused: MUTED_MAX lessons are muted already.
        """
        async with self._writing:
            keys = self._view.muted | {key} if muted else self._view.muted - {key}
            if len(keys) > MUTED_MAX:
                raise Refused(f"{MUTED_MAX} lessons are muted already", reason="limit", hint="make room: hivemesh hive mute --undo LESSON")
            with trio.CancelScope(shield=True):
                await self._database.write(lambda connection: _put_muted(connection, key, muted))
            self._view.muted = keys
        self._on_change()

    async def _change(self, owners: Collection[OwnerId], change: Callable[[Trust], Trust]) -> None:
        async with self._writing:
            changed = {owner: change(self._view.trust.get(owner, UNNAMED)) for owner in owners}
            with trio.CancelScope(shield=True):
                await self._database.write(lambda connection: _put_trust(connection, changed))
            self._view.trust = {**self._view.trust, **changed}
        self._on_change()


def _put_trust(connection: Connection, changed: dict[OwnerId, Trust]) -> None:
    for owner, trust in changed.items():
        connection.execute("INSERT OR REPLACE INTO trust VALUES(?,?,?,?)", (owner, trust.level, int(trust.muted), trust.overrides))


def _put_muted(connection: Connection, key: bytes, muted: bool) -> None:
    connection.execute("INSERT OR IGNORE INTO muted VALUES(?)" if muted else "DELETE FROM muted WHERE key=?", (key,))
