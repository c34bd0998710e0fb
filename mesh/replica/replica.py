"""The local replica of the mesh's records: publishes this machine's, admits those of others, lists them and reports
changes.

It implements ``mesh.base.ports.Records`` and ``Directory``. Records from links enter through
:meth:`Replica.take_untrusted`. Every change of the store is put on the ``pushed`` channel, from
which it is sent to other machines.
"""

from __future__ import annotations

import itertools
import logging
import statistics
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass

import trio

from mesh.base.clock import FUTURE_MS_MAX, Now, next_version, version_ms
from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.db import Connection, Database
from mesh.base.errors import OurFault, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Entry, Member
from mesh.records import kinds
from mesh.records.certificates import Certified, Genesis
from mesh.records.kinds import CERTIFICATE, EXPULSION, LESSON, PRESENCE, ROTATION, SESSION, Category, Role, rule_of
from mesh.records.members import Members
from mesh.records.presence import REVISION, SeenPresence
from mesh.records.record import Record, Verdict, admit, check_rights, make, quota_group, readable_records
from mesh.records.schemas import BODIES
from mesh.replica import store
from mesh.replica.category_index import CategoryIndexes
from mesh.replica.directory import MemberDirectory
from mesh.replica.equivocation import Equivocations
from mesh.replica.keystore import Identity
from mesh.replica.kind_watchers import KindWatchers
from mesh.replica.record_cache import CACHED, RecordCache

PUSHES_WAITING_MAX = 1024
"""Maximum number of batches of new records that may wait to be sent to peers; beyond
that, storing another one waits."""
_OTHER_REVISION = f"machines at another revision than {REVISION}"
PRESENCES_WAITING_MAX = 256
"""Maximum number of batches of presence records that may wait to be checked for clones; a further one is not checked.
"""
SWEEP_S = 60.0
"""Interval at which expired records are deleted."""
SAVE_SWEEPS = {SESSION: 9, PRESENCE: 45}
"""For the kinds that repeat themselves, the sweeps after which they are saved, before their stored versions expire."""
JUDGED_AT_ONCE = 32
BEHIND_MS_MAX = 5 * 60 * 1000
"""Largest lag of this machine's record versions behind the median clock of the linked machines. If its own clock lags
more, versions are made as if it lagged by only this much."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Push:
    """New records to send over every link, except the one to the machine they came from."""

    records: tuple[Record, ...]
    source: NodeId | None


@dataclass(frozen=True, slots=True)
class RecordRefusal:
    """A record that was not stored. ``until_ms`` is the time from which it can be stored, or None if none is known."""

    record: Record
    until_ms: int | None


@dataclass(frozen=True, slots=True)
class MergeResult:
    """The result of storing records from a link.

    Attributes:
        arrived: All that could be parsed as records.
        refused: Those of them that are not stored now.
        forged: Number of items that could not be parsed, or have a wrong signature.
    """

    arrived: tuple[Record, ...]
    refused: tuple[RecordRefusal, ...]
    forged: int


class Replica:
    """This machine's copy of the mesh's records.

    Args:
        database: The open ``mesh.db``.
        identity: This machine's keys and mesh.
        read_clock: Reads both clocks.
        linked: Returns the machines this one has a link to now.
        my_name: Returns this machine's current name; its certificate contains the name it joined with.
    """

    def __init__(
        self,
        database: Database,
        identity: Identity,
        read_clock: Callable[[], Now],
        linked: Callable[[], Collection[NodeId]],
        my_name: Callable[[], str],
    ) -> None:
        self._database = database
        self._identity = identity
        self._read_clock = read_clock
        self._linked = linked
        self._genesis = decode_untrusted(Genesis, identity.genesis, bytes_max=200)
        self.cache = RecordCache(database, identity.node_id, read_clock)
        cached = dict.fromkeys(CACHED, self.cache.memory)
        self.categories = CategoryIndexes(database.reader, lambda: read_clock().wall_ms, cached)
        self.newest = max(store.newest_version(database.reader, identity.node_id), self.cache.unsaved_version_max)
        self.equivocations = Equivocations(database)
        self.refused_lessons: Counter[tuple[NodeId, Verdict]] = Counter()
        """Lesson records since the start that were forged or dated far ahead, by the machine that sent them."""
        self.own_came_back = False
        """True if a peer sent back a record of this machine that is missing here, so the database is an old copy."""
        self._held_back: dict[NodeId, tuple[int, float]] = {}
        self._watchers = KindWatchers()
        self._revisions: Counter[tuple[int, NodeId]] = Counter()
        self._common_revision = 0
        self._presence_in, self.presences = trio.open_memory_channel[list[Record]](PRESENCES_WAITING_MAX)
        self._storing_control = trio.Lock()
        self._push_in, self.pushed = trio.open_memory_channel[Push](PUSHES_WAITING_MAX)
        self.members_now = self._compute_members()
        self._own_held = self.members_now.certificates.get(identity.node_id)
        self._directory = MemberDirectory(lambda: self.members_now, lambda: self._own, read_clock, linked, my_name)
        self.outage = self._directory.outage
        stored = store.fact(database.reader, _OTHER_REVISION) or b""
        self._directory.other_revision = {NodeId(bytes.fromhex(node)) for node in stored.decode().split()}
        now = read_clock()
        for record, received_ms in store.records_of(database.reader, PRESENCE, now.wall_ms):
            self._directory.record_presence(
                record, received_ms, now.steady_s - max(0, now.wall_ms - received_ms) / 1000
            )

    def _reader(self, kind: int) -> Connection:
        return self.cache.reader(rule_of(kind).category)

    def _compute_members(self) -> Members:
        return Members(
            self._genesis, self._identity.mesh, store.category_records(self._database.reader, Category.CONTROL)
        )

    # Directory -------------------------------------------------------------------------------------------------

    @property
    def me(self) -> Member:
        """This machine, as described by its certificate and settings; ``live`` unless it is expelled or expired."""
        return self._directory.me

    def member(self, node: NodeId) -> Member | None:
        """Look up one machine; expelled ones are found too. None if no certificate is known."""
        return self._directory.member(node)

    def note_revision(self, node: NodeId, revision: int) -> bool:
        """Take the revision of a machine's new link; returns whether :meth:`save_revisions` has something to save."""
        others = self._directory.other_revision
        was_other = node in others
        others.discard(node)
        if revision != REVISION:
            others.add(node)
        return was_other != (node in others)

    async def save_revisions(self) -> None:
        """Store which machines speak another revision, so that their work does not expire while they sleep."""
        stored = " ".join(node.hex() for node in self._directory.other_revision).encode()
        with suppress(OurFault):  # A link is worth more than this note.
            await self._database.write(store.put_fact, _OTHER_REVISION, stored)

    def is_expired(self, node: NodeId) -> bool:
        """Return whether a machine's state is ``expired``; cheap enough to ask for every message."""
        return self._directory.is_expired(node)

    def members(self) -> list[Member]:
        """List every other machine, by name; without ephemeral machines whose time is over."""
        return self._directory.members()

    def member_ids(self) -> Sequence[NodeId]:
        """List the ids of the other machines that still belong to the mesh, ascending; the same object until they
        change.
        """
        return self._directory.member_ids()

    @property
    def heard(self) -> Mapping[NodeId, SeenPresence]:
        """The newest presence of every machine that has published one."""
        return self._directory.heard

    @property
    def _own(self) -> Certified:
        assert self._own_held is not None, "a settled home holds its own certificate"
        return self._own_held

    # Records ---------------------------------------------------------------------------------------------------

    def _issue(self) -> int:
        """Return the next version for this machine's records, never far from the clocks of the linked machines.

        Otherwise a clock that jumped to another century would make other machines hold back every later record, even
        after it was corrected, and one that is an hour slow would make session records expire on arrival.
        """
        self.newest = next_version(self.now_ms(), self.newest)
        return self.newest

    def now_ms(self) -> int:
        """Return this machine's wall clock, corrected to stay near the clocks of the linked machines."""
        now = self._read_clock()
        median_ms = self._peers_ms(now)
        return (
            now.wall_ms
            if median_ms is None
            else max(min(now.wall_ms, median_ms + FUTURE_MS_MAX), median_ms - BEHIND_MS_MAX)
        )

    def _peers_ms(self, now: Now) -> int | None:
        """Return the median of the linked machines' clocks; None without a link."""
        heard = [self.heard[node] for node in self._linked() if node in self.heard]
        peers_ms = [version_ms(one.version) + int(1000 * (now.steady_s - one.at_s)) for one in heard]
        return int(statistics.median(peers_ms)) if peers_ms else None

    def presence_lead_ms(self, node: NodeId, since_s: float) -> int | None:
        """Estimate by how much a machine's clock is ahead of this one's, from the date of its last presence.

        A presence that is held back counts too. None if none has arrived since this time on the steady clock.
        """
        heard, now = self.heard.get(node), self._read_clock()
        arrivals = [
            one
            for one in (self._held_back.get(node), heard and (heard.version, heard.at_s))
            if one and one[1] >= since_s
        ]
        if not arrivals:
            return None
        version, at_s = max(arrivals, key=lambda one: one[1])
        return version_ms(version) + int(1000 * (now.steady_s - at_s)) - now.wall_ms

    @property
    def clock_difference_ms(self) -> int:
        """Lead of this machine's wall clock over the median clock of the linked machines, in ms; 0 without a link."""
        now = self._read_clock()
        median_ms = self._peers_ms(now)
        return 0 if median_ms is None else now.wall_ms - median_ms

    @property
    def clock_ahead_ms(self) -> int:
        """Lead of this machine's newest version over its wall clock, in ms; more than ten minutes is reported as a
        fault.
        """
        return version_ms(self.newest) - self._read_clock().wall_ms

    async def publish(self, kind: int, key: bytes, body: bytes) -> bytes:
        """Sign a record of this machine, store it durably and send it to peers.

        A presence or session without a real change is saved later; see ``mesh.replica.record_cache``.

        Args:
            kind: Number of a record kind.
            key: At most 32 bytes.
            body: At most as many bytes as the kind allows.

        Returns:
            The record id.

        Raises:
            Refused: This machine's roles do not allow it, or the body breaks the kind's schema or size.
            StorageFull, OurFault: The disk cannot be written; nothing was published.

        If cancelled: the record is published completely or not at all.
        """
        name = rule_of(kind).name
        try:
            record = self.sign(kind, key, body)
        except Malformed as malformed:
            raise Refused(f"this machine may not publish that {name}: {malformed.message}", reason="unsound") from None
        # Check it as of its own version: this clock may be wrong, and other machines decide whether the time is
        # acceptable.
        verdict = self._judge(record, version_ms(record.version))
        if verdict is not Verdict.ADMIT:
            raise Refused(f"this machine may not publish that {name}: {verdict.value}", reason=verdict.name.lower())
        await self._keep([record], source=None)
        return record.record_id

    async def publish_signed(self, records: Sequence[Record]) -> None:
        """Send records that another part of this node has signed and stored, such as the certificate of a machine that
        joined.
        """
        self.stored_nowait(records)
        await self._pass_on(Push(tuple(records), None))

    def stored_nowait(self, records: Sequence[Record]) -> None:
        """Apply records that another part of this node has stored; peers get them at the next comparison of stores."""
        self.cache.remember(records)
        self._changed(records)

    async def withdraw(self, kind: int, key: bytes) -> None:
        """Withdraw a record of this machine by an empty version of it, a tombstone; does nothing if there is no such
        record.
        """
        held = store.register(self._reader(kind), self._identity.node_id, kind, key)
        if held is not None and held.body:
            await self.publish(kind, key, b"")

    def sign(self, kind: int, key: bytes, body: bytes) -> Record:
        """Sign a record without storing it; the caller stores it in its own transaction."""
        return make(self._identity.node, self._identity.mesh, kind, key, self._issue(), body)

    def revisions(self, kind: int) -> dict[NodeId, int]:
        """Return a number for each machine that changes whenever its ``entries`` of a kind may have, except
        by expiry.
        """
        return {
            node: self._common_revision + self._revisions[quota_group(kind), node]
            for node in self.members_now.certificates
        }

    def revise_all(self) -> None:
        """Change all revisions, because the members or the keys that decrypt their records have changed."""
        self._common_revision += 1
        self.wake({kinds.LESSON, kinds.ACCEPTANCE, kinds.SESSION, kinds.WAITING})

    def entries(self, kind: int, author: NodeId | None = None) -> list[Entry]:
        """List the valid, unexpired records of one kind by current members, or by one of them, greatest
        version first.
        """
        found: list[Entry] = []
        for record, received_ms in store.records_of(self._reader(kind), kind, self._read_clock().wall_ms, author):
            signer = self.members_now.author(record.author)
            if signer is None or signer.expelled or not record.body:
                continue
            if check_rights(record, signer, self.members_now.author, BODIES) is not Verdict.ADMIT:
                continue
            found.append(
                Entry(
                    record.author,
                    signer.owner,
                    record.kind,
                    record.key,
                    record.version,
                    record.record_id,
                    record.body,
                    received_ms,
                )
            )
        return found

    def own_records(self, kind: int) -> list[Record]:
        """List this machine's records of one kind, without tombstones, but with those that have just expired."""
        return store.own_records(self._reader(kind), self._identity.node_id, kind)

    def withdrawn(self, kind: int) -> dict[bytes, int]:
        """List the records of one kind that this machine has withdrawn: record key to the version of the tombstone."""
        me, reader = self._identity.node_id, self._database.reader
        found = {
            r.key: r.version for r, _ in store.records_of(reader, kind, self._read_clock().wall_ms, me) if not r.body
        }
        # A key rotation withdraws everything that the old key published, and the new key publishes it again.
        return {} if store.own_records(reader, me, ROTATION) else found

    def changes(self, kinds_wanted: Collection[int]) -> trio.MemoryReceiveChannel[None]:
        """Notify the caller when records of these kinds change; at most one notification waits."""
        return self._watchers.watch(kinds_wanted)

    # Links -----------------------------------------------------------------------------------------------------

    async def take_untrusted(self, wires: Sequence[bytes], source: NodeId) -> MergeResult:
        """Check records from a link, store the valid ones, and send new ones on to other machines.

        Args:
            wires: Untrusted bytes, one item per record.
            source: The machine whose link they arrived on.

        Returns:
            Which records arrived, and which were refused.

        Raises:
            StorageFull, OurFault: The disk cannot be written; no record was stored.
        """
        parsed = readable_records(wires)
        forged = len(wires) - len(parsed)
        # Certificates first, since they decide who may write the others; then the peer's own records.
        parsed.sort(
            key=lambda r: (r.kind != CERTIFICATE, r.author != self.members_now.root, r.author != source, r.order)
        )
        refused: list[RecordRefusal] = []
        valid: list[Record] = []
        # An admin's certificates do not change who may issue others. Stored together, they cost one computation of the
        # members.
        issued: dict[bytes, Record] = {}
        for number, record in enumerate(parsed):
            if record.kind != CERTIFICATE or record.key in issued:
                await self._keep_issued(issued, source)
            if number % JUDGED_AT_ONCE == JUDGED_AT_ONCE - 1:
                await trio.lowlevel.checkpoint()
            held = store.register(self._reader(record.kind), record.author, record.kind, record.key)
            if held is not None and held.version == record.version and held.record_id != record.record_id:
                await self._compare(held, record)
            if held is not None and held.order >= record.order:
                if held.record_id != record.record_id:
                    refused.append(RecordRefusal(record, None))
                elif self._storing_control.locked():
                    # Another task may have it on the disk, and not yet in the members.
                    async with self._storing_control:
                        pass
                continue
            verdict = self._judge(record, self._read_clock().wall_ms)
            forged += verdict is Verdict.FORGED
            if verdict is not Verdict.ADMIT:
                self._note_refused(record, source, verdict)
                refused.append(
                    RecordRefusal(
                        record, version_ms(record.version) - FUTURE_MS_MAX if verdict is Verdict.HOLD else None
                    )
                )
            elif record.kind == CERTIFICATE and record.author != self.members_now.root:
                issued[record.key] = record
            elif record.kind in (CERTIFICATE, EXPULSION):
                await self._keep([record], source)
            else:
                valid.append(record)
        await self._keep_issued(issued, source)
        kept = {record.record_id for record in await self._keep(valid, source)} if valid else set()
        refused += [RecordRefusal(record, None) for record in valid if record.record_id not in kept]
        return MergeResult(tuple(parsed), tuple(refused), forged)

    async def _keep_issued(self, issued: dict[bytes, Record], source: NodeId) -> None:
        """Store the collected certificates, and empty the collection."""
        if issued:
            await self._keep(list(issued.values()), source)
            issued.clear()

    def _note_refused(self, record: Record, source: NodeId, verdict: Verdict) -> None:
        if record.kind == LESSON and verdict in (Verdict.FORGED, Verdict.HOLD):
            self.refused_lessons[source, verdict] += 1
        if record.kind == PRESENCE and verdict is Verdict.HOLD and record.author == source:
            self._held_back[source] = record.version, self._read_clock().steady_s

    async def _compare(self, held: Record, record: Record) -> None:
        if self._judge(record, self._read_clock().wall_ms) is Verdict.ADMIT:
            await self.equivocations.note(held, record, self._read_clock())

    def _judge(self, record: Record, now_ms: int) -> Verdict:
        return admit(record, mesh=self._identity.mesh, author_of=self.members_now.author, bodies=BODIES, now_ms=now_ms)

    async def _keep(self, records: Sequence[Record], source: NodeId | None) -> list[Record]:
        is_control = any(rule_of(record.kind).category is Category.CONTROL for record in records)
        with trio.CancelScope(shield=True):
            # A record that is on the disk must also be applied and sent, even if the caller is cancelled meanwhile.
            async with self._storing_control if is_control else nullcontext():
                fresh = await self.cache.put(records, are_own=source is None)
                if fresh:
                    self._note_own(fresh, source)
                    self._changed(fresh)
        if fresh:
            await self._pass_on(Push(tuple(fresh), source))
        return fresh

    def _note_own(self, fresh: Sequence[Record], source: NodeId | None) -> None:
        """Give this machine's next records greater versions than its own records that peers send back, so that they
        replace those.
        """
        for record in fresh:
            if source is not None and record.author == self._identity.node_id:
                self.raise_newest(record.version)
                was_unsaved = record.kind in self.cache.gists and record.version <= self.cache.unsaved_version_max
                if not was_unsaved:
                    self.own_came_back = True

    def raise_newest(self, version: int) -> None:
        """Give this machine's next records greater versions than this one, which it is known to have used."""
        self.newest = max(self.newest, version)

    async def _pass_on(self, push: Push) -> None:
        """Queue new records to be sent over all links. Only if the queue is full does this wait, and can be
        cancelled.
        """
        try:
            self._push_in.send_nowait(push)
        except trio.WouldBlock:
            await self._push_in.send(push)

    def _changed(self, records: Sequence[Record]) -> None:
        """Apply changed records: update the members and presences, and notify watchers."""
        self._directory.records_changed()
        now = self._read_clock()
        if any(rule_of(r.kind).category is Category.CONTROL for r in records):
            self.members_now = self._compute_members()
            # If an admin issues an invalid new certificate for this machine, it keeps using the last valid one.
            self._own_held = self.members_now.certificates.get(self._identity.node_id, self._own_held)
            self.revise_all()
        for record in records:
            self._revisions[quota_group(record.kind), record.author] += 1
            if record.kind == PRESENCE and record.author != self._identity.node_id:
                self._directory.record_presence(record, now.wall_ms, now.steady_s)
        if presences := [record for record in records if record.kind == PRESENCE]:
            with suppress(trio.WouldBlock):
                self._presence_in.send_nowait(presences)
        self.wake({record.kind for record in records})

    def wake(self, changed: Collection[int]) -> None:
        """Notify the watchers of these record kinds."""
        self._watchers.wake(changed)

    async def run_sweep(self) -> None:
        """Delete expired records, and those of expelled machines, once a minute until cancelled."""
        for number in itertools.count(1):
            now_ms = self._read_clock().wall_ms
            deleted = self._sweep(self.cache.memory, now_ms)
            try:
                await self.cache.save([kind for kind, sweeps in SAVE_SWEEPS.items() if number % sweeps == 0])
                deleted += await self._database.write(self._sweep, now_ms=now_ms)
            except OurFault as fault:
                log.error("expired records were not deleted: %s", fault.message)
            if deleted:
                self.wake(set(kinds.KINDS))
            await trio.sleep(SWEEP_S)

    async def save_records_of(self, node: NodeId) -> None:
        """Save the last presence and sessions of a machine whose link has ended, since it may not send them again."""
        try:
            await self.cache.save(SAVE_SWEEPS, node)
        except OurFault as fault:
            log.error("the last records of a machine were not stored: %s", fault.message)

    def _sweep(self, connection: Connection, now_ms: int) -> int:
        """Delete records in the database thread. ``Members`` is immutable, so it can be read there."""
        members = self.members_now
        for certified in members.certificates.values():
            if members.is_out(certified) and certified.node != self._identity.node_id:
                store.drop_author(connection, certified.node)
        store.drop_later(connection, members.ended())
        return store.sweep(connection, now_ms, now_ms // 1000)

    def describe_admins(self) -> str:
        """Name the other admin machines, for a hint that follows ``on``."""
        names = [one.name for one in self.members() if one.is_in and "admin" in one.roles]
        return f"the admin machine {' or '.join(names[:3])}" if names else "an admin machine"

    def advise_without_admin(self) -> str:
        """Return the end of a hint that leads to an admin: the way on if none is reached, else nothing."""
        if any("admin" in m.roles and m.is_in and m.state == "live" for m in (self.me, *self.members())):
            return ""
        return "; if no admin is left, on each machine: hivemesh machine leave, and then pair them again"

    def may(self, role: Role) -> bool:
        """Return whether this machine has a role."""
        return bool(self._own.roles & role)
