"""Service that runs the hive: stores evidence, keeps the view current, and decides when this machine publishes."""

from __future__ import annotations

import heapq
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeVar

import trio

from hive.knowledge import mark_store, store
from hive.knowledge.by_hand import Statement, evidence_of
from hive.knowledge.count_decisions import SOURCE_BYTES, Evidence, cleaned, evidence_untrusted, finding_untrusted
from hive.knowledge.distill import widened
from hive.knowledge.erase import erase_in_copy
from hive.knowledge.job import Job
from hive.knowledge.lessons import Contribution, Lesson, fold
from hive.knowledge.mark_store import Marks
from hive.knowledge.marks import MarkRecords, trust_pages
from hive.knowledge.peers import WAKING_KINDS, PeerLessons, Sharing
from hive.knowledge.trust_store import TrustStore
from hive.knowledge.view import View
from hive.sharing.selection import Offer
from hive.unit import (
    ACCEPTANCE_KIND,
    APPROVE,
    CORRECTION_WEIGHT,
    DENY,
    FAILURE,
    LESSON,
    LESSON_KIND,
    NOT_TYPED,
    PERMISSION,
    Finding,
    Observation,
    Outcome,
    OwnDecision,
    Topic,
    Unit,
    Verdict,
)
from mesh.base.clock import FUTURE_MS_MAX, Now
from mesh.base.db import Connection, Database
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId, base32
from mesh.base.ports import Directory, Records, Sealer

PUBLISHED_MAX = 1000
"""Units that one machine offers to others: those that the user taught or accepted, then the most recently observed."""
BATCH_MAX = 500
"""Observations stored in one transaction; a longer list is split into several."""
ROUND_PERIOD_S = 0.5
"""Least time between two rounds of publishing; a change after a quiet time is published at once."""
FIRST_SYNC_S = 30.0
"""Longest wait after a start for the first synchronisation with another machine, before anything is published."""
UPKEEP_PERIOD_S = 3600.0
"""Interval at which old units are archived and old records renewed."""
_UNSET_CLOCK_MS = 1_767_225_600_000  # A clock before 2026 was never set, so it does not correct stored times.

Clock = Callable[[], Now]
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Keeping:
    """The node's conditions for keeping and publishing units.

    Attributes:
        units_max: Returns the size of the warm set.
        is_restored: Returns True from a restore until the node has synchronised. Nothing is published meanwhile,
            because it would replace this machine's newer records.
        listeners_follow: Erasing waits for ``Curator.start_erasing``, so that ``on_forget`` can be filled first.
        supervise: Runs a loop of the curator; the node starts it again after an error.
    """

    units_max: Callable[[], int] = lambda: store.UNITS_MAX
    is_restored: Callable[[], bool] = lambda: False
    listeners_follow: bool = False
    supervise: Callable[[Callable[[], Awaitable[None]]], Awaitable[None]] = lambda run: run()


@asynccontextmanager
async def open_curator(
    database: Database,
    records: Records,
    directory: Directory,
    sealer: Sealer,
    clock: Clock,
    sharing: Sharing,
    keeping: Keeping | None = None,
) -> AsyncIterator[Curator]:
    """Run a :class:`Curator` during the block.

    If cancelled: all acknowledged changes are in the database; they are published after the next start.
    """
    curator = Curator(database, records, directory, sealer, clock, sharing, keeping)
    async with trio.open_nursery() as nursery:
        await nursery.start(curator.run_curator)
        try:
            yield curator
        finally:
            nursery.cancel_scope.cancel()


def _rank_ms(unit: Unit) -> int:
    return unit.last_observed_ms + store.DENIAL_BONUS_MS * (unit.category == PERMISSION and unit.negative > unit.broke)


class Curator:
    """Learns lessons, publishes this machine's units, and keeps the view of the lessons of all machines.

    Each change is on disk and in the view when its method returns. If that raises ``StorageFull``, ``Damaged`` or
    ``OurFault``, or is cancelled, it is safe to repeat.

    Args:
        database: ``hive.db``, opened with ``hive.knowledge.store.SCHEMA``.
        records: Reads and publishes records of the mesh.
        directory: Lists the members of the mesh.
        sealer: Encrypts bodies for the machines of this machine's owner.
        clock: Reads this machine's clocks.
        sharing: The user's choices of what leaves this machine.
        keeping: The node's conditions.

    Attributes:
        unerased_topics: Topics of the keys that ``on_forget`` gets, as far as the view had them since the start.
        on_forget: Called with the keys of lessons that were forgotten here or on another machine, to erase what came of
            them. After a crash or a ``MeshError`` all are called again.
        on_decided: Awaited after lessons were accepted, muted or forgotten, or an accepted one or a person's trust has
            changed, and before that is acknowledged.
    """

    def __init__(
        self,
        database: Database,
        records: Records,
        directory: Directory,
        sealer: Sealer,
        clock: Clock,
        sharing: Sharing,
        keeping: Keeping | None = None,
    ) -> None:
        self.database = database
        self._records = records
        self._directory = directory
        self._clock = clock
        self._keeping = keeping or Keeping()
        self.peers = PeerLessons(records, directory, sealer, sharing)
        self.view = View(lambda: directory.me, self._now_ms, self.peers.owner_name)
        self.trust = TrustStore(database, self.view, self._trust_changed)
        self.on_decided: list[Callable[[], Awaitable[None]]] = []
        self.unerased_topics: dict[bytes, Topic] = {}
        self.on_forget: list[Callable[[frozenset[bytes]], Awaitable[None]]] = []
        self._mark_records = MarkRecords(records, directory, sealer)
        self._marks = Marks({}, {}, frozenset(), frozenset(), {})
        self._are_marks_merged = False
        self._own: dict[bytes, Unit] = {}
        self._own_records: dict[bytes, Contribution] = {}
        self._void: set[tuple[bytes, NodeId]] = set()
        self._repeated: set[tuple[bytes, NodeId]] = set()
        self._unadopted: set[bytes] = set()
        self._offers: list[Offer] | None = None
        self._serial = 0
        self._latest_ms = 0
        self._units_max = 0
        self._may_erase = not self._keeping.listeners_follow
        self._listeners: list[trio.MemorySendChannel[None]] = []
        self._writing = trio.Lock()
        self._reading = Job("lessons could not be read", self._read)
        self._publishing = Job("lessons could not be published", self._publish)
        self._erasing = Job("forgotten lessons could not be erased", self._erase)
        self._upkeep = Job("old lessons could not be archived", self._archive)

    def _now_ms(self) -> int:
        return self._clock().wall_ms

    # Running.

    async def run_curator(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read, publish, erase and archive until cancelled; started once this machine's own lessons are in the view."""
        changes = self._records.changes({ACCEPTANCE_KIND, *WAKING_KINDS})
        self.database.read(store.shrink_cache)
        await self.database.write(store.shrink_cache)
        self._take_marks(self.database.read(mark_store.read))
        self._take_units(*self.database.read(store.changed_units, after=0))
        await self._reading.attempt()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._keeping.supervise, partial(self._publishing.run, ROUND_PERIOD_S))
            for job in (self._reading, self._erasing, self._upkeep):
                nursery.start_soon(self._keeping.supervise, partial(job.run, 0.01))
            task_status.started()
            while True:
                self._upkeep.ask()
                self.wake()
                with trio.move_on_after(UPKEEP_PERIOD_S):
                    async for _ in changes:
                        # Else all own records are read again after each that is written.
                        with trio.move_on_after(ROUND_PERIOD_S):
                            await self._publishing.wait_idle()
                        self.wake()

    def wake(self) -> None:
        """Read and publish soon, because records, settings or shares have changed."""
        self._reading.ask()
        self._publishing.ask()
        if self._units_max != self._keeping.units_max():
            self._upkeep.ask()

    def start_erasing(self) -> None:
        """Declare ``on_forget`` complete."""
        self._may_erase = True
        self._erasing.ask()

    def changes(self) -> trio.MemoryReceiveChannel[None]:
        """Notify the caller when decisions, lessons or their states change; at most one notification waits."""
        send, receive = trio.open_memory_channel[None](1)
        self._listeners.append(send)
        return receive

    def _notify(self) -> None:
        self._listeners = [send for send in self._listeners if send.statistics().open_receive_channels]
        for send in self._listeners:
            with suppress(trio.WouldBlock):
                send.send_nowait(None)

    async def _write(self, work: Callable[[Connection], T], *, marks: bool = False) -> T:
        """Change the database, and then the view; ``marks`` says that the work may forget or accept."""
        units_max = self._keeping.units_max()

        def write(connection: Connection) -> tuple[T, Marks | None, tuple[dict[bytes, Unit | None], int]]:
            result = work(connection)
            store.fit(connection, units_max)
            return result, mark_store.read(connection) if marks else None, store.changed_units(connection, self._serial)

        async with self._writing:
            with trio.CancelScope(shield=True):
                result, new_marks, changed = await self.database.write(write)
            self._units_max = units_max
            if new_marks is not None and new_marks != self._marks:
                self._take_marks(new_marks)
            self._take_units(*changed)
        if marks:
            await self._decided()
        return result

    async def _decided(self) -> None:
        for listener in self.on_decided:
            await listener()

    async def _trust_changed(self) -> None:
        self._own_changed()
        await self._decided()

    def _take_units(self, changed: Mapping[bytes, Unit | None], serial: int) -> None:
        self._serial, me = serial, self._directory.me
        for key, unit in changed.items():
            if unit is None:
                self._own.pop(key, None)
                self.view.remove(me.node, key)
            else:
                self._own[key] = unit
                self._latest_ms = max(self._latest_ms, unit.last_observed_ms)
                self.view.put(Contribution(me.node, me.owner, b"", unit, key))
        if changed:
            self._own_changed()

    def _take_marks(self, marks: Marks) -> None:
        old, self._marks = self._marks.forgettings, marks
        topics = self.unerased_topics | {
            key: lesson.unit.topic for key in marks.unerased if (lesson := self.view.lesson(key))
        }
        self.unerased_topics = {key: topics[key] for key in topics.keys() & marks.unerased}
        self.view.forgotten = frozenset(key for key, mark in marks.forgettings.items() if mark.holds)
        self.view.accepted = {key: (mark.content_id,) for key, mark in marks.acceptances.items() if mark.content_id}
        if changed := {
            key for key, mark in marks.forgettings.items() if key not in old or old[key].generation != mark.generation
        }:
            me = self._directory.me.node
            self._take_units(dict.fromkeys(changed & marks.unerased), self._serial)
            self._unadopted |= changed & self._own_records.keys()
            for part in self.peers.published():
                if part.key in changed and part.author != me:
                    self._take_peer(part.author, part.key, part)
        self._erasing.ask()
        self._own_changed()

    def _own_changed(self) -> None:
        self._offers = None
        self._publishing.ask()
        self._notify()

    def _take_peer(self, author: NodeId, key: bytes, part: Contribution | None) -> None:
        self._void.discard((key, author))
        if part is not None and not self._is_void(part):
            self.view.put(part)
            return
        self.view.remove(author, key)
        if part is not None:
            self._void.add((key, author))

    def _is_void(self, part: Contribution) -> bool:
        """Return whether a unit is of a machine of the user that has not yet forgotten it."""
        mark = self._marks.forgettings.get(part.key)
        if mark is None or part.key in self._marks.local or part.owner != self._directory.me.owner:
            return False
        return mark.holds or part.unit.last_observed_ms <= mark.before_ms

    async def reconcile(self) -> None:
        """Bring the view and ``hive.db`` up to the records of the mesh now."""
        await self._reading.do()
        while self.peers.is_behind:
            await self._reading.do()
        await self._decided()

    async def _read(self) -> None:
        """Read changed records; the view gets them even if the disk is full."""
        me = self._directory.me.node
        changes = await self.peers.read(self._now_ms())
        for author, key, part in changes:
            if author != me:
                self._take_peer(author, key, part)
            elif part is None:
                self._own_records.pop(key, None)
            else:
                self._own_records[key] = part
                self._unadopted.add(key)
        if changes:
            self._notify()
        if self.peers.is_behind:
            self._reading.ask()
        if self._mark_records.read():
            self._are_marks_merged = False
            self._own_changed()
        await self._merge_marks()
        if any(key in self.view.accepted or key in self._mark_records.acceptances for _, key, _ in changes):
            await self._decided()
        if self._void != self._repeated:
            void = set(self._void)
            await self._write(partial(mark_store.repeat, keys={key for key, _ in void}), marks=True)
            self._repeated = void
        keys = set(self._unadopted)
        if differing := [
            part.unit for key in keys if (part := self._own_records.get(key)) and part.unit != self._own.get(key)
        ]:
            await self._write(partial(store.adopt, published=differing, now_ms=self._now_ms()))
        self._unadopted -= keys

    async def _merge_marks(self) -> None:
        me, heard = self._directory.me.node, self._mark_records
        tombstones = {key: version for key, version in heard.tombstones.items() if key not in self._marks.forgettings}
        if not self._are_marks_merged and (heard.forgettings or heard.acceptances or tombstones):
            own = [machines[me] for machines in heard.acceptances.values() if me in machines]
            await self._write(
                partial(mark_store.merge, forgettings=heard.forgettings.values(), own=own, tombstones=tombstones),
                marks=True,
            )
        if not self._are_marks_merged:
            await self.trust.adopt(heard.trusts)
        self._are_marks_merged = True

    async def publish_now(self) -> None:
        """Publish what has changed, without waiting for the next round; raises what the mesh raises."""
        await self._publishing.do()

    async def _publish(self) -> None:
        if self._keeping.is_restored():
            self._publishing.ask()
        elif "member" in self._directory.me.roles:
            await self._reading.do()
            await self._redate()
            await self._mark_records.publish(self._marks.pages | trust_pages(self.view.trust), self._now_ms())
            for key in [key for key in self._own_records if self.is_forgotten(key)]:
                await self._records.withdraw(LESSON_KIND, key)  # the record for older versions, if there is one
            await self.peers.publish(self.offers(), self._is_void, self._now_ms())

    async def _redate(self) -> None:
        now_ms = self._now_ms()
        if _UNSET_CLOCK_MS < now_ms < self._latest_ms - FUTURE_MS_MAX:
            await self._write(partial(store.redate, now_ms=now_ms), marks=True)
            self._latest_ms = now_ms
            self._upkeep.ask()

    def offers(self) -> list[Offer]:
        """List the units that may be published, the most important first."""
        if self._offers is None:
            accepted = self.view.accepted.keys() | self._mark_records.acceptances.keys()
            ranks = [(unit.by_hand or key in accepted, _rank_ms(unit), key) for key, unit in self._own.items()]
            first = ((key, self._own[key]) for _, _, key in heapq.nlargest(PUBLISHED_MAX, ranks))
            self._offers = [Offer(unit, key in accepted and bool(self.accepted_by(unit))) for key, unit in first]
        return self._offers

    async def _archive(self) -> None:
        await self._write(partial(store.expire, now_ms=self._now_ms()))
        await self.database.write(store.trim_archive)

    # Learning.

    async def observe(self, observations: Sequence[Observation]) -> int:
        """Learn from decisions in any order, and return the number of new ones; a known one can only bring
        its outcome.
        """
        return await self._learn(observations, evidence_untrusted)

    async def count(self, findings: Sequence[Finding]) -> int:
        """Count failures, lessons, accuracies and artifacts, and return the number of new ones."""
        return await self._learn(findings, finding_untrusted)

    async def _learn(self, items: Sequence[T], check: Callable[[T, int], Evidence | None]) -> int:
        now_ms, new = self._now_ms(), 0

        def checked(batch: Sequence[T]) -> list[Evidence]:
            return [piece for item in batch if (piece := check(item, now_ms))]

        for start in range(0, len(items), BATCH_MAX):
            if evidence := await trio.to_thread.run_sync(checked, items[start : start + BATCH_MAX]):
                new += await self._write(partial(store.add_evidence, evidence=evidence, now_ms=now_ms))
        return new

    async def amend(self, source_id: bytes, outcome: Outcome) -> bool:
        """Record how an approved call ended; False if no such decision is stored, or nothing has changed."""
        return await self._write(partial(store.amend, source_id=source_id, outcome=outcome, now_ms=self._now_ms()))

    async def set_rejected(self, key: bytes, *, rejected: bool) -> None:
        """Mute a lesson and outweigh its evidence, which contests it on the user's other machines; or undo both."""
        await self.trust.mute_lesson(key, muted=rejected)
        lesson = self.view.lesson(key)
        if lesson is None or not lesson.mine or lesson.category != LESSON:
            return
        lead = (lesson.positive - lesson.negative) * (1 if rejected else -1)
        piece = Evidence(b"", lesson.unit.topic, DENY if rejected else APPROVE, self._now_ms(), correction=True)
        count = min(lead // CORRECTION_WEIGHT + 1, BATCH_MAX)
        await self._learn([replace(piece, source_id=secrets.token_bytes(SOURCE_BYTES)) for _ in range(count)], cleaned)

    async def credit(self, key: bytes, source_id: bytes, good: bool) -> None:
        """Count the outcome of work that a lesson of the user applied to; for a failure, a good one is a clean run.

        Permissions and other people's lessons get no credit, because it would turn them into the user's evidence.
        """
        lesson = self.view.lesson(key)
        if lesson is not None and lesson.mine and lesson.category != PERMISSION:
            verdict: Verdict = APPROVE if good != (lesson.category == FAILURE) else DENY
            await self._learn(
                [
                    Evidence(
                        source_id,
                        lesson.unit.topic,
                        verdict,
                        self._now_ms(),
                        class_=lesson.unit.class_,
                        repository=lesson.unit.repository,
                    )
                ],
                cleaned,
            )

    async def teach(self, statement: Statement) -> Lesson:
        """Store a lesson that the user typed: it is accepted here, overrides the counters, and is no longer forgotten.

        Raises:
            Usage: The statement is invalid.
            Refused: Too many lessons are accepted.
        """
        now_ms = self._now_ms()
        piece = evidence_of(statement, now_ms)
        mark = self._marks.forgettings.get(piece.topic.key)
        piece = replace(
            piece, source_id=secrets.token_bytes(SOURCE_BYTES), at_ms=max(now_ms, mark.before_ms + 1 if mark else 0)
        )
        await self._write(partial(store.teach, piece=piece, now_ms=now_ms), marks=True)
        return self.resolve(base32(piece.topic.key))

    async def take_over(self, units: Sequence[Unit]) -> int:
        """Store other machines' units as if they were typed here, except forgotten ones; returns how many."""
        now_ms = self._now_ms()

        def work(connection: Connection) -> int:
            count = 0
            for unit in units:
                verdict: Verdict = DENY if unit.stance == DENY else APPROVE
                raw = Evidence(secrets.token_bytes(SOURCE_BYTES), unit.topic, verdict, now_ms, text=unit.text)
                if unit.category == LESSON and not unit.is_in_own_words:
                    raw = replace(raw, subject=NOT_TYPED)
                piece = cleaned(replace(raw, files=unit.files, class_=unit.class_, by_hand=True), now_ms)
                if piece and mark_store.may_learn(connection, unit.topic.key, unit.last_observed_ms):
                    store.teach(connection, replace(piece, repository=unit.repository), now_ms)
                    count += 1
            return count

        return await self._write(work, marks=True)

    async def distill(self) -> list[Lesson]:
        """Derive wider lessons from all of this machine's, archive old ones, and list the new or grown."""
        now_ms = self._now_ms()

        def work(connection: Connection) -> list[bytes]:
            wider = [
                own
                for own in widened(store.permissions(connection))
                if not mark_store.forgetting(connection, own.topic.key).before_ms
            ]
            store.put_units(connection, wider, now_ms)
            return [own.topic.key for own in wider]

        keys = await self._write(work)
        await self._upkeep.do()
        return [lesson for key in keys if (lesson := self.view.lesson(key))]

    # Accepting and forgetting.

    async def accept_all(self, shown: Mapping[bytes, bytes]) -> None:
        """Accept lessons on this machine, all or none; each key comes with the content id of what the user saw.

        Raises:
            Usage: There is no such lesson.
            Refused: One has changed or was forgotten, or too many are accepted.
        """
        now_ms = self._now_ms()
        for key, content_id in shown.items():
            lesson = self.resolve(base32(key))
            if all(part.unit.content_id != content_id for part in lesson.parts):
                raise Refused(
                    f"lesson {lesson.lesson} has changed since it was shown",
                    reason="changed",
                    hint="repeat the command, and read it again",
                )

        def work(connection: Connection) -> None:
            for key, content_id in shown.items():
                if mark_store.forgetting(connection, key).holds:
                    raise Refused(
                        "a forgotten lesson cannot be accepted",
                        reason="forgotten",
                        hint="teach it again: hivemesh lesson add --help",
                    )
                mark_store.accept(connection, key, content_id, now_ms)
                store.revive(connection, key)

        await self._write(work, marks=True)

    async def withdraw_acceptance(self, key: bytes) -> None:
        """End this machine's acceptance of a lesson, if there is one."""
        await self._write(partial(mark_store.withdraw, key=key, now_ms=self._now_ms()), marks=True)

    def accepted_here(self, unit: Unit) -> bool:
        """Return whether a person accepted this content on this machine."""
        return unit.content_id in self.view.accepted.get(unit.topic.key, ())

    def accepted_at(self) -> dict[bytes, int]:
        """Return when a person last accepted each lesson on this machine."""
        return {key: self._marks.acceptances[key].at_ms for key in self.view.accepted}

    def accepted_by(self, unit: Unit) -> frozenset[NodeId]:
        """List the user's machines on which a person accepted this content, this one included."""
        return self.accepting_machines(unit.topic.key, unit.content_id)

    def accepting_machines(self, key: bytes, content_id: bytes) -> frozenset[NodeId]:
        """Do the same for a content of which only the id is known."""
        me = self._directory.me.node
        machines = {} if self.is_forgotten(key) else self._mark_records.acceptances.get(key, {})
        others = frozenset(node for node, mark in machines.items() if node != me and mark.content_id == content_id)
        return others | {me} if content_id in self.view.accepted.get(key, ()) else others

    def acceptance_times(self) -> dict[bytes, int]:
        """Return when each lesson was last typed or accepted on a machine of the user, by that machine's clock."""
        times = {key: mark.at_ms for key, mark in self._marks.acceptances.items()}
        heard = self._mark_records.acceptances
        return times | {key: max(mark.at_ms for mark in marks.values()) for key, marks in heard.items()}

    async def forget_all(self, lessons: Collection[Lesson]) -> None:
        """Forget lessons on all of the user's machines; other people's parts stay, muted.

        Raises:
            Refused: Too many lessons are forgotten; none of these was.

        If cancelled: all are forgotten or none; erasing and publishing follow, at the latest after the next start.
        """
        now_ms, owner = self._now_ms(), self._directory.me.owner
        before_ms = {
            lesson.key: max([now_ms, *(part.unit.last_observed_ms for part in lesson.parts if part.owner == owner)])
            for lesson in lessons
        }
        await self._write(partial(mark_store.forget, before_ms=before_ms), marks=True)
        await self._publishing.attempt()
        await self._erasing.do()

    async def lift_forgettings(self) -> int:
        """Let new evidence teach all forgotten lessons again, on all of the user's machines; returns their number."""
        return await self._write(mark_store.lift_all, marks=True)

    def is_forgotten(self, key: bytes) -> bool:
        """Return whether a lesson is forgotten."""
        return key in self.view.forgotten

    async def _erase(self) -> None:
        keys = self._marks.unerased
        if keys and self._may_erase:
            marks = [self._marks.forgettings[key] for key in keys]
            try:
                for listener in self.on_forget:
                    await listener(keys)
            except MeshError:
                await self.database.erase_deleted()
                raise
            await self.database.erase_deleted()
            await erase_in_copy(self.database.path, marks)
            await self._write(partial(mark_store.set_erased, marks=marks), marks=True)

    # Reading.

    async def decisions(self, project: str | None = None, key: bytes | None = None) -> list[OwnDecision]:
        """Read this machine's stored decisions in a thread, oldest first: all, or those of a project or topic."""
        return await self.database.write(store.decisions, project=project, key=key)

    async def decided_projects(self, after: int = 0) -> tuple[list[str], int]:
        """List the projects with new or amended decisions; with the number to pass as ``after`` the next time."""
        return await self.database.write(store.decided_projects, after=after)

    def own_units(self) -> list[Unit]:
        """List this machine's units that are in use."""
        return list(self._own.values())

    def lessons(self) -> list[Lesson]:
        """List the lessons in use, strongest first."""
        return self.view.lessons()

    async def archived(self) -> list[Lesson]:
        """List the lessons that exist only in this machine's archive."""
        units = await self.database.write(store.archived_units)
        return await trio.to_thread.run_sync(self.unused_lessons, units)

    def unused_lessons(self, units: Sequence[Unit]) -> list[Lesson]:
        """Describe those of some units that are not in the view."""
        me, viewpoint = self._directory.me, self.view.viewpoint()
        lessons = (fold([Contribution(me.node, me.owner, b"", unit, unit.topic.key)], viewpoint) for unit in units)
        return [
            replace(lesson, state="stale", usable=False)
            for lesson in lessons
            if lesson and not self.view.lesson(lesson.key, viewpoint)
        ]

    def resolve(self, prefix: str) -> Lesson:
        """Find a lesson by the start of its id, in use or else in the archive.

        Raises:
            Usage: No lesson, or more than one, has such an id.
        """
        if not self.view.starting_with(prefix):
            archived = self.unused_lessons(self.database.read(store.units_starting_with, prefix=prefix))
            if len(archived) == 1:
                return archived[0]
        return self.view.resolve(prefix)

    def show(self, prefix: str) -> dict[str, Any]:
        """Describe one lesson: its fields, its full ``id``, its ``machines``, and ``examples`` and the ``source`` from
        this one; times are in ms.

        Raises:
            Usage: No lesson, or more than one, has an id with this prefix.
        """
        lesson = self.resolve(prefix)
        record = self._own_records.get(lesson.key)

        published = (
            record if record and (record.author, record.unit) == (part.author, part.unit) else part
            for part in lesson.parts
        )
        return {
            **lesson.shown(),
            "id": base32(lesson.key),
            "machines": [self.peers.machine(part) for part in published],
            "examples": self.database.read(store.examples, key=lesson.key),
            "source": self.database.read(store.first_source, key=lesson.key),
        }

    def status(self) -> dict[str, Any]:
        """Count observations and units of each sort; with the time of the last learning in ms."""
        stored = self.database.read(store.counts)
        return {
            "observations": stored["observations"],
            "units": len(self._own),
            "peers_units": len(self.peers.published()) - len(self._own_records) - len(self._void),
            "forgotten": len(self.view.forgotten),
            **stored,
            "accepted": len(self.view.accepted),
        }
