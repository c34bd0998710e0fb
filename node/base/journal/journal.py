"""Writes and reads the journal.

Most events are only observed, and nothing waits for their rows. A person's act is committed before it is acknowledged.
Both kinds pass one queue, so the rows have the order of the events.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from mesh.base.clock import Now
from mesh.base.db import Connection, Database
from mesh.base.errors import Damaged, OurFault
from mesh.base.throttle import throttle
from node.base.journal import store
from node.base.journal.events import EVENTS, stored
from node.base.journal.store import Entry
from node.base.supervisor import contained
from node.base.wakeup import Wakeup

KEPT_MS = 90 * 86_400_000
"""Age of a row; older ones are deleted."""
ROWS_MAX = 1_000_000
"""Rows of the journal; the oldest are deleted."""
QUEUED_MAX = 10_000
"""Events that wait to be written, for example while the disk is full; further ones are dropped and counted."""
PAGE_ROWS = 500
"""Rows that are read or deleted in one step, so that other work goes on in between."""
BATCH_S = 0.1
"""Pause after a write, in which further events collect, because each write waits for the disk."""
RETRY_S = 10.0
"""Pause after a write that failed."""
PRUNE_PERIOD_S = 3_600.0
"""Seconds between two deletions of old rows."""

_log = logging.getLogger(__name__)


class Journal:
    """The journal of this machine.

    Args:
        database: ``journal.db``, opened with :data:`node.base.journal.store.SCHEMA`.
        clock: Reads this machine's clocks.
    """

    def __init__(self, database: Database, clock: Callable[[], Now]) -> None:
        self.path = database.path
        self.counts = Counter[str]()
        """Events since the start, by name."""
        self.observers: list[Callable[[Entry], None]] = []
        """Called with each new event, before it is written."""
        self._database = database
        self._clock = clock
        self._queued: list[Entry] = []
        self._writing = trio.Lock()
        self._recorded = Wakeup()
        self._written = Wakeup()
        self._dropped = 0
        self._trouble = self._unreadable = ""

    def record(self, event: str, /, **fields: object) -> None:
        """Add an event without waiting for the disk; its texts are redacted and cut."""
        if len(self._queued) >= QUEUED_MAX:
            self._dropped += 1
            return
        self._queued.append(self._entry(event, fields))
        self._recorded.set()

    async def commit(self, event: str, /, **fields: object) -> None:
        """Add an event; returns once it is on disk.

        Raises:
            StorageFull, Damaged, OurFault: It was not written, and will not be.
        """
        await self._write(self._entry(event, fields))

    def latest(self, event: str, /, *, since_ms: int = 0, limit: int = 1, **equal: str) -> list[Entry]:
        """Return the rows of one event whose fields have the given values, newest first; of a damaged file, none."""
        queued = [
            one
            for one in reversed(self._queued)
            if one.event == event and one.at_ms >= since_ms and equal.items() <= one.fields.items()
        ]
        try:
            written = self._database.read(store.read_latest, event, since_ms, equal, limit)
        except (OurFault, Damaged) as error:
            self._unreadable, written = error.message, []
        return [*queued, *(entry for entry in written if replace(entry, number=0) not in queued)][:limit]

    async def read(self, since_ms: int, send: Callable[[list[Entry]], Awaitable[None]], *, follow: bool) -> None:
        """Pass rows to a reader, oldest first; a slow reader holds nothing up.

        Args:
            since_ms: Time of the oldest row that is wanted.
            send: Receives some rows.
            follow: Go on with new rows until cancelled.

        Raises:
            Damaged, OurFault: The file cannot be read.
        """
        await self.flush()
        read = self._database.read
        last, first = read(store.last_number), read(store.first_number_since, since_ms)
        number = last if first is None else first - 1
        while follow or number < last:
            if page := read(store.read_after, number, PAGE_ROWS):
                number = page[-1].number
                await send([entry for entry in page if entry.number > last or entry.at_ms >= since_ms])
            elif follow:
                await self._written.next().wait()
            else:
                return

    async def wait_written(self) -> None:
        """Wait until the next rows are written."""
        await self._written.next().wait()

    async def erase(
        self, find: Callable[[Path], Iterable[int]], change: Callable[[Mapping[str, Any]], Mapping[str, Any]]
    ) -> None:
        """Change rows, all or none, so that no file has their old fields.

        Args:
            find: Returns the numbers of the rows in the journal's file; it runs in a thread.
            change: Returns the new fields of one.

        Raises:
            Damaged, OurFault: The old fields may still be there.
        """
        await self._write()
        numbers = await trio.to_thread.run_sync(find, self.path)
        await self._database.write(store.rewrite, numbers=numbers, change=change)
        await self._database.erase_deleted()  # Also without a row: an earlier attempt may have ended here.
        try:
            for copy in self.path.parent.glob(f"{self.path.name}.version-*"):
                await trio.to_thread.run_sync(copy.unlink)
        except OSError as error:
            raise OurFault(
                f"the copy of {self.path} from before an upgrade cannot be deleted: {error.strerror}"
            ) from None

    def warnings(self) -> tuple[str, ...]:
        """Say why rows are late or missing."""
        found = (
            self._trouble and f"the journal cannot be written: {self._trouble}",
            self._unreadable and f"the journal cannot be read: {self._unreadable}",
            self._dropped
            and f"{self._dropped} events are missing from the journal, because too many waited to be written",
        )
        return tuple(text for text in found if text)

    async def flush(self) -> None:
        """Write the events that wait; after an error they stay queued, and :meth:`warnings` has the reason."""
        try:
            await self._write()
        except (OurFault, Damaged) as error:
            if error.message != self._trouble:
                _log.error("the journal cannot be written: %s", error.message)
            self._trouble = error.message

    async def run_writing(self) -> None:
        """Write recorded events until cancelled."""
        while True:
            while not self._queued:
                await self._recorded.wait()
            await self.flush()
            if self._trouble:
                await trio.sleep(RETRY_S)
            else:
                await throttle(BATCH_S)

    async def run_pruning(self) -> None:
        """Delete old rows until cancelled."""
        while True:
            delete = partial(store.delete_before, before_ms=self._clock().wall_ms - KEPT_MS, limit=PAGE_ROWS)
            try:
                async with self._database.upkeep:
                    if await self._database.write(delete) == PAGE_ROWS:
                        continue
            except (OurFault, Damaged) as error:
                _log.error("old rows of the journal were not deleted: %s", error.message)
            await trio.sleep(PRUNE_PERIOD_S)

    def _entry(self, event: str, fields: Mapping[str, object]) -> Entry:
        assert event in EVENTS, f"{event} is not in the list of events"
        self.counts[event] += 1
        entry = Entry(self._clock().wall_ms, event, stored(fields))
        for observe in self.observers:
            with contained("counting events"):
                observe(entry)
        return entry

    async def _write(self, *more: Entry) -> None:
        async with self._writing:
            count = len(self._queued)
            if not count and not more:
                return
            # A cancelled write may have happened, and its rows would be written twice.
            with trio.CancelScope(shield=True):
                await self._database.write(partial(_append, [*self._queued, *more]))
            del self._queued[:count]
            self._trouble = ""
            self._written.set()


def _append(entries: list[Entry], connection: Connection) -> None:
    store.append(connection, entries)
    store.delete_beyond(connection, ROWS_MAX)


@asynccontextmanager
async def open_journal(database: Database, clock: Callable[[], Now]) -> AsyncIterator[Journal]:
    """Open the journal; events that still wait are written when it closes."""
    journal = Journal(database, clock)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(journal.run_writing)
            nursery.start_soon(journal.run_pruning)
            yield journal
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            await journal.flush()
