"""Tables of ``hive.db`` for the trust in other people and the muted lessons; both hold on this machine only."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import astuple, replace
from typing import Any

import trio

from hive.knowledge.trust import UNNAMED, WEIGHTS, Trust
from hive.knowledge.view import View
from mesh.base.db import Connection, Database
from mesh.base.errors import Refused, Usage
from mesh.base.names import OwnerId

MUTED_MAX = 10_000
"""Muted lessons; ``lesson mute`` of one more is refused (``limit``)."""

TABLES = """
CREATE TABLE IF NOT EXISTS trust(
  owner BLOB PRIMARY KEY, level TEXT NOT NULL, muted INTEGER NOT NULL, overrides INTEGER NOT NULL, at_ms INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS muted(key BLOB PRIMARY KEY) WITHOUT ROWID;
"""  # noqa: E501


class TrustStore:
    """Keeps a view's trust and muted lessons; each change is on disk before the view has it."""

    def __init__(
        self, database: Database, view: View, on_change: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
    ) -> None:
        self._database = database
        self._view = view
        self._on_change = on_change
        self._writing = trio.Lock()
        rows: list[tuple[Any, ...]] = database.reader.execute(
            "SELECT owner, level, muted, overrides, at_ms FROM trust"
        ).fetchall()
        view.trust = {OwnerId(owner): Trust(level, bool(muted), *numbers) for owner, level, muted, *numbers in rows}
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
                raise Refused(
                    f"{MUTED_MAX} lessons are muted already",
                    reason="limit",
                    hint="make room: hivemesh lesson mute --undo LESSON",
                )
            with trio.CancelScope(shield=True):
                await self._database.write(_put_muted, key, muted)
            self._view.muted = keys
        await self._on_change()

    async def adopt(self, published: Mapping[OwnerId, Trust]) -> None:
        """Take back the trust that this machine published after the backup from which its database was restored."""
        async with self._writing:
            if newer := {
                owner: trust
                for owner, trust in published.items()
                if trust.at_ms > self._view.trust.get(owner, UNNAMED).at_ms
            }:
                await self._store(newer)

    async def _change(self, owners: Collection[OwnerId], change: Callable[[Trust], Trust]) -> None:
        async with self._writing:
            now_ms, old = (
                self._view.viewpoint().now_ms,
                {owner: self._view.trust.get(owner, UNNAMED) for owner in owners},
            )
            await self._store(
                {owner: replace(change(trust), at_ms=max(now_ms, trust.at_ms + 1)) for owner, trust in old.items()}
            )

    async def _store(self, changed: dict[OwnerId, Trust]) -> None:
        with trio.CancelScope(shield=True):
            await self._database.write(_put_trust, changed)
        self._view.trust = {**self._view.trust, **changed}
        await self._on_change()


def _put_trust(connection: Connection, changed: dict[OwnerId, Trust]) -> None:
    for owner, trust in changed.items():
        connection.execute("INSERT OR REPLACE INTO trust VALUES(?,?,?,?,?)", (owner, *astuple(trust)))


def _put_muted(connection: Connection, key: bytes, muted: bool) -> None:
    connection.execute("INSERT OR IGNORE INTO muted VALUES(?)" if muted else "DELETE FROM muted WHERE key=?", (key,))
