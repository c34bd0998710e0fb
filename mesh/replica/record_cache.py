"""Keeps the short-lived records in memory, so that heartbeats and tool calls cause no writes.

The categories in CACHED are read from a database in memory with the schema of ``mesh.db``. A record goes to the disk
first, unless it repeats the *gist* of the one that it replaces. Such repeats are saved later, by :meth:`save`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from mesh.base.clock import Now
from mesh.base.codec import decode_or_none, encode
from mesh.base.db import Connection, Database
from mesh.base.names import NodeId
from mesh.records import presence
from mesh.records.kinds import KINDS, PRESENCE, SESSION, Category, rule_of
from mesh.records.record import Record
from mesh.replica import store
from mesh.replica.reservation import NO_RESERVATION, Reservation, reserve

CACHED = (Category.PRESENCE, Category.INVENTORY)
_RESERVATION_FACT = "reserved versions"


def _presence_gist(record: Record) -> object:
    """Leave out the links and the load, which mean nothing after a restart."""
    body = presence.read_untrusted(record)
    return body and replace(body, links=(), running=0)


class RecordCache:
    """The records of this machine's replica, in memory or on the disk.

    Attributes:
        memory: The database in memory.
        gists: For each kind that may repeat itself, returns the part of a record whose change is stored at once.
        unsaved_version_max: Bound of the versions that this machine may have sent without saving, before this start.
    """

    def __init__(self, database: Database, me: NodeId, read_clock: Callable[[], Now]) -> None:
        self._database = database
        self._read_clock = read_clock
        self.gists: dict[int, Callable[[Record], object]] = {PRESENCE: _presence_gist, SESSION: lambda _: None}
        self.memory = store.open_in_memory()
        for rule in KINDS.values():
            if rule.category in CACHED:
                for record, received_ms in store.records_of(database.reader, rule.number, 0):
                    store.put_record(self.memory, record, received_ms)
        self._reserved = NO_RESERVATION
        self.unsaved_version_max = 0
        reserved = decode_or_none(Reservation, store.fact(database.reader, _RESERVATION_FACT), bytes_max=64)
        if reserved and reserved.author in (me, b""):
            self.unsaved_version_max = reserved.greatest_version(read_clock())

    def reader(self, category: Category) -> Connection:
        """Return the database that has the newest records of a category."""
        return self.memory if category in CACHED else self._database.reader

    async def put(self, records: Sequence[Record], *, are_own: bool) -> list[Record]:
        """Merge admitted records, and return those that were new; raises StorageFull or OurFault, with none merged."""
        now = self._read_clock()
        changes: list[Record] = []
        for record in records:
            if not self._is_repeat(record):
                changes.append(record)
            elif are_own and not self._reserved.covers(record.version, now):
                await self._store_reservation(reserve(record.author, record.version, now))
        if changes:
            changes = await self._database.write(store.put_records, changes, now.wall_ms)
        lasting = [record for record in changes if rule_of(record.kind).category not in CACHED]
        return lasting + self.remember(records)

    def remember(self, records: Sequence[Record]) -> list[Record]:
        """Merge those of some records that belong in memory, and return the new ones."""
        cached = [record for record in records if rule_of(record.kind).category in CACHED]
        return store.put_records(self.memory, cached, self._read_clock().wall_ms)

    def _is_repeat(self, record: Record) -> bool:
        gist = self.gists.get(record.kind)
        if gist is None or not record.body:
            return False
        held = store.register(self.memory, record.author, record.kind, record.key)
        return held is not None and bool(held.body) and gist(held) == gist(record)

    async def _store_reservation(self, reserved: Reservation) -> None:
        await self._database.write(store.put_fact, _RESERVATION_FACT, encode(reserved))
        self._reserved = reserved

    async def save(self, kinds: Collection[int], author: NodeId | None = None) -> None:
        """Bring the disk up to date for some kinds, of all authors or one; raises StorageFull or OurFault."""
        rows = [row for kind in kinds for row in store.records_of(self.memory, kind, 0, author)]

        def work(connection: Connection) -> None:
            for record, received_ms in rows:
                store.put_record(connection, record, received_ms)

        if rows:
            await self._database.write(work)

    async def save_at_stop(self) -> None:
        """Save everything, when no further record can come; raises StorageFull or OurFault."""
        await self.save(self.gists)
        if self._reserved != NO_RESERVATION:
            await self._store_reservation(NO_RESERVATION)
