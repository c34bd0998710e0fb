"""The ledger: books this machine's use, and answers for the fleet from ``spend.db``."""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Literal

import trio

from mesh.base.clock import Now
from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from node.base.agents.pricing import ModelTotal
from node.base.agents.registry import names_with
from node.base.config.project_names import names_of
from node.base.messages.spend import AMOUNT_MAX, FleetUse, PeriodUse, SpendBody
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.hooks.protocol import PRE_TOOL_USE, STOP
from node.limits.spend import store
from node.limits.spend.entries import Amount, Place, gap, growth, name_of, priced, settle
from node.limits.spend.periods import Calendar, PeriodClock
from node.limits.spend.price_file import PriceFile
from node.limits.spend.records import UNNAMED_MODEL, Excess, excess
from node.limits.spend.store import Sum
from node.limits.spend.use import Period, Used
from node.sessions.transcripts import token_usage
from node.sessions.transcripts.stored_paths import concealed
from node.sessions.transcripts.token_usage import SLOT_MS, Account
from node.sessions.transcripts.workspace import read_place
from node.sessions.watcher import Watcher
from node.tasks.state.task import Key

TASK = "task"
"""Stands for the agent in the entries of a task."""
BATCH = 200
"""Sessions that are booked in one transaction."""
AHEAD_SLOTS = 7 * 96
"""Slots after the present whose use counts in the current period, since a clock was set back or is ahead."""
RETRY_S = 5.0
PRUNE_S = 86_400.0
_TOLD: tuple[tuple[Period, bool], ...] = (
    ("day", False),
    ("week", False),
    ("day", True),
    ("week", True),
    ("ever", True),
)

_log = logging.getLogger(__name__)


class FleetLedger:
    """Answers from this machine's database, without waiting for any other machine.

    Attributes:
        limits: Returns the ``limits`` of ``spend --json``; it gets the project of a calling agent, or None for a
            person.
        unheard: Returns the names of the machines whose latest use is not known.
        names_of: Lists the names of a project's clones, whose use counts together.
        announced: The records of the other machines, by the id of each one's first key.
        troubles: Reasons why the count may be behind, by their source.
        meters: Count what is new in tasks and sandboxes.
        is_counted_in_sandbox: Tells whether a sandboxed terminal has a transcript of a session, by agent and id.
        is_in_first_reply: Tells whether a task's transcript ends with the task's first reply.
        on_prices: Called when the price file has changed.
    """

    def __init__(
        self, database: Database, watcher: Watcher, prices: PriceFile, clock: Callable[[], Now], calendar: Calendar
    ) -> None:
        self.database, self.prices, self.calendar, self.clock = database, prices, calendar, clock
        self.limits: Callable[[str | None], list[dict[str, object]]] = lambda project: []
        self.unheard: Callable[[], tuple[str, ...]] = tuple
        self.names_of: Callable[[str], Sequence[str]] = names_of
        self.announced: dict[NodeId, list[SpendBody]] = {}
        self.troubles: dict[str, str] = {}
        self.is_counted_in_sandbox: Callable[[str, str], bool] = lambda agent, session: False
        self.is_in_first_reply: Callable[[Key], bool] = lambda key: False
        self.meters: list[Callable[[], Awaitable[None]]] = []
        self.on_prices: Callable[[], None] = lambda: None
        self._told: dict[str, FleetUse] = {}
        self._unrecorded: dict[tuple[str, str], str] = {}
        self._watcher = watcher
        self._period_clock = PeriodClock(clock())
        self._changed, self._due = Wakeup(), Wakeup()
        self._booking = trio.Lock()
        self._repriced = True  # This release may know a price that the last one lacked.
        self._pruned_s = clock().steady_s - PRUNE_S + 600
        self._is_new = not database.read(store.serial_of, node=store.HERE)
        self.check_prices()

    def changed(self) -> trio.Event:
        """Return an event that is set at the next change."""
        return self._changed.next()

    def note_change(self) -> None:
        """Wake those who wait for a change."""
        self._changed.set()

    def wake(self) -> None:
        """Have the sessions' new charges booked."""
        self._due.set()

    def check_prices(self) -> None:
        """Have the use without a price looked at again if the price file has changed."""
        if self.prices.refresh():
            self._repriced = True
            self.on_prices()
            self.wake()

    def session(self, agent: str, session: str) -> Used:
        """Return the use of a session."""
        try:
            shrunk, missing = self._watcher.database.read(token_usage.doubts, agent, session)
        except MeshError as error:
            return Used(trouble=error.message)
        used = self._used(lambda connection: [store.of_sessions(connection, agent, name_of(session), name_of(session))])
        return replace(used, shrunk=shrunk, missing=missing)

    def task(self, task: str) -> Used:
        """Return the use of all attempts of a task."""
        return self._used(lambda connection: [store.of_sessions(connection, TASK, f"{task} ", f"{task}!")])

    def period(self, period: Period, project: str | None = None) -> Used:
        """Return the use in the current period."""
        start_ms = self._start_ms(period)
        used, fresh = (
            self.since(start_ms, project),
            (
                told
                for name, told in self._told.items()
                if project in (None, *self.names_of(name)) and told.at_ms >= start_ms
            ),
        )
        sums = [
            one
            for told in fresh
            for one in told.periods
            if (one.period, one.is_of_project) == (period, project is not None)
        ]
        return (
            replace(
                used,
                micro=used.micro + max(one.micro for one in sums),
                tokens=used.tokens + max(one.tokens for one in sums),
            )
            if sums
            else used
        )

    def use_besides(self, worker: NodeId, project: str) -> FleetUse:
        """Sum up the use of all machines but one, which is named by its first key; periods that cannot be read are left
        out.
        """
        found = []
        with suppress(MeshError):
            for period, is_of_project in _TOLD:
                sums = [
                    one
                    for one in self.sums("node", self._start_ms(period), project if is_of_project else None)
                    if one.key != worker
                ]
                found.append(
                    PeriodUse(
                        period,
                        is_of_project,
                        min(sum(one.micro + one.guessed for one in sums), AMOUNT_MAX),
                        min(sum(one.tokens for one in sums), AMOUNT_MAX),
                    )
                )
        return FleetUse(self.clock().wall_ms, tuple(found))

    def take_told(self, project: str, told: FleetUse) -> None:
        """Count the other machines' use that came with a task, unless a later sum for its project is known."""
        if project not in self._told or told.at_ms > self._told[project].at_ms:
            self._told[project] = told
            self.note_change()

    def since(self, at_ms: int, project: str | None = None) -> Used:
        """Return the use since a time."""
        return self._used(lambda _: self.sums("", at_ms, project))

    def bounds_ms(self, period: Literal["day", "week"]) -> tuple[int, int]:
        """Return the start and end of the current period."""
        now = self.clock()
        first, end = self.calendar.bounds(period, (trusted_ms := self._period_clock.time_ms(now)) // SLOT_MS)
        return first * SLOT_MS, end * SLOT_MS + now.wall_ms - trusted_ms

    def _start_ms(self, period: Period) -> int:
        return 0 if period == "ever" else self.bounds_ms(period)[0]

    def sums(self, by: str, since_ms: int, project: str | None) -> list[Sum]:
        """Sum up the use since a time as :func:`node.limits.spend.store.sums` does; a key may occur more than once.

        Raises:
            Damaged, OurFault: The file cannot be read.
        """
        first, name = max(since_ms // SLOT_MS, 2 * 96), None if project is None else name_of(project)
        clones = [name_of(one) for one in self.names_of(project)] if project else []
        last_day = self.calendar.day_of(self.clock().wall_ms // SLOT_MS + AHEAD_SLOTS)

        def read(connection: Connection) -> tuple[list[Sum], list[Excess]]:
            with connection:  # One snapshot, so that entries which arrive meanwhile count exactly once.
                both = (
                    store.sums(connection, self.calendar, by, first, last_day, name, clones),
                    list(excess(connection, self.announced)),
                )
            return both

        found, ahead = self.database.read(read)
        for one in ahead:
            if one.slot >= first and (
                name is None
                or one.use.project in (*names_of(name), *clones, None)
                or name in names_of(one.use.project or "")
            ):
                keys = {
                    "project": one.use.project or name or "",
                    "node": one.node,
                    "model": UNNAMED_MODEL,
                    "day": self.calendar.day_of(one.slot).isoformat(),
                }
                found.append(
                    Sum(keys.get(by), one.use.micro, one.use.tokens, frozenset([UNNAMED_MODEL] * one.use.unpriced), 0)
                )
        return found

    @property
    def trouble(self) -> str:
        """Reason why the count may be behind, or empty."""
        return next(iter(self.troubles.values()), "") or self._watcher.disk_trouble

    def _used(self, read: Callable[[Connection], list[Sum]]) -> Used:
        self.check_prices()
        try:
            sums = self.database.read(read)
        except MeshError as error:
            return Used(trouble=error.message)
        unpriced = tuple(sorted({model for one in sums for model in one.unpriced}))
        return Used(
            sum(one.micro for one in sums),
            sum(one.tokens for one in sums),
            unpriced,
            unheard=self.unheard(),
            trouble=self.trouble,
            guessed=sum(one.guessed for one in sums),
        )

    async def catch_up(self) -> None:
        """Read and count what the transcripts have now."""
        with suppress(MeshError):  # The watcher's own pass reports it.
            await self._watcher.scan_once()
        for look in self.meters:
            await look()
        await self.book()

    async def run(self) -> None:
        """Book after each reading of transcripts, until cancelled."""
        while True:
            await self.book()
            self.note_change()  # A transcript may have shrunk or gone, which changes no entry.
            await self._due.wait(RETRY_S if "sessions" in self.troubles else float("inf"))

    async def book(self) -> None:
        """Book the sessions whose charges have changed; a failure becomes the ``trouble`` of all answers."""
        async with self._booking:
            try:
                await self._tidy()
                changed = partial(token_usage.changed, limit=BATCH, now_ms=self.clock().wall_ms)
                while accounts := self._watcher.database.read(changed):
                    await self.database.write(partial(self._put_accounts, accounts))
                    self.note_change()
                    await self._watcher.database.write(token_usage.taken, accounts=accounts)
                    if len(accounts) < BATCH:
                        break
                await self._book_unrecorded()
                self.troubles.pop("sessions", None)
            except MeshError as error:
                if self.troubles.get("sessions") != error.message:
                    _log.error("the use of sessions is not counted: %s", error.message)
                self.troubles["sessions"] = error.message

    def observe(self, event: HookEvent) -> None:
        """Note the work of an agent whose transcripts are not read, so that no sum passes for complete."""
        if event.name in (PRE_TOOL_USE, STOP) and event.agent not in names_with("sessions"):
            if len(self._unrecorded) < BATCH:
                self._unrecorded[event.agent, event.session] = event.cwd
            self.wake()

    async def _book_unrecorded(self) -> None:
        for key, cwd in list(self._unrecorded.items()):
            project = (await trio.to_thread.run_sync(read_place, cwd)).project or ""
            account = Account(0, 0, *key, concealed(project), 0, (), self.clock().wall_ms // SLOT_MS)
            await self.database.write(partial(self._put_accounts, [account]))
            del self._unrecorded[key]

    async def _tidy(self) -> None:
        """Follow a change of the time zone or of the prices, and keep the file within its bound."""
        time.tzset()
        self.check_prices()
        if not self.database.read(store.has_zone, calendar=self.calendar):
            await self.database.write(store.sum_all_days, calendar=self.calendar)
        if self._is_new or self._repriced:
            table, sessions = self.prices.table, None if self._is_new else self.database.read(store.unpriced_here)
            await self._watcher.database.write(token_usage.offer_again, sessions=sessions)
            self._is_new, self._repriced = False, table is not self.prices.table
        if (steady_s := self.clock().steady_s) - self._pruned_s >= PRUNE_S:
            await self.database.write(store.prune, calendar=self.calendar)
            self._pruned_s = steady_s

    def _put_accounts(self, accounts: Sequence[Account], connection: Connection) -> None:
        slots, now_ms = [], self.clock().wall_ms
        for one in accounts:
            session = name_of(one.session)
            booked = store.booked(connection, one.agent, session)
            amounts = settle(booked, priced(one.tallies, self.prices.table, one.stated_models), one.stated_micro)
            amounts |= gap(booked, one.gap_slot)
            store.put_own(connection, one.agent, session, name_of(one.project), amounts, now_ms)
            slots += [slot for slot, _ in amounts]
        store.sum_days(connection, self.calendar, slots)

    async def book_task(
        self, task: str, attempt: int, project: str, at_ms: int, totals: Sequence[ModelTotal], stated_micro: int
    ) -> None:
        """Book the running totals of a task's attempt; what is booked already does not count again.

        Raises:
            StorageFull, Damaged, OurFault: Nothing was stored.
        """
        self.check_prices()
        session, counted = (
            f"{task} {attempt}",
            priced([(at_ms // SLOT_MS, total) for total in totals], self.prices.table),
        )

        def changes(connection: Connection) -> dict[Place, Amount]:
            booked = store.booked(connection, TASK, session)
            return settle(booked, growth(booked, counted), stated_micro)

        def put(connection: Connection) -> None:
            amounts = changes(connection)
            store.put_own(connection, TASK, session, name_of(project), amounts, self.clock().wall_ms)
            store.sum_days(connection, self.calendar, (slot for slot, _ in amounts))

        if self.database.read(changes):
            await self.database.write(put)
            self.note_change()
