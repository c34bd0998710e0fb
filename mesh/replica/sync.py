"""Record sync over all links: compares stores when a link opens and every minute, forwards new records, requests
missing ones.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.clock import Now
from mesh.base.codec import Malformed
from mesh.base.errors import OurFault, Unreachable
from mesh.base.names import NodeId, suffix
from mesh.link.link import Link
from mesh.link.messages import (
    MESSAGE_BYTES_MAX,
    MESSAGES,
    NAME_BYTES,
    Copied,
    Digests,
    Have,
    Keys,
    Ranges,
    RecordBatch,
    Want,
    WantKeys,
)
from mesh.records.clone_proof import Statement
from mesh.records.kinds import CERTIFICATE, EPOCH, FLEET_EPOCH, Category, rule_of
from mesh.records.presence import states_link
from mesh.records.record import Record, readable_records
from mesh.replica.gossip import STATUS_S_MIN, ComparisonBudget, NewRecords, Outbox, Wants
from mesh.replica.group_keys import GroupKeys
from mesh.replica.reconcile import CATEGORIES, Message, Reconciler, announcements, batches
from mesh.replica.replica import Replica

COMPARE_S = 60.0
"""Interval at which the two sides of a link compare their stores."""
DIGESTS_S_MIN = 0.25
"""The shortest time between two answers to a peer's digests; digests that arrive faster wait."""
SETTLE_S = 5.0
"""Longest time after a link opens in which its channels wait until the control records are in sync; then they open,
and the sync goes on."""
SETTLE_BYTES_MAX = 1 << 20
"""After this many bytes of records have arrived over a new link, its channels open even if the control records are
not in sync yet."""
STALLED_S = 2.0
"""Time without arriving records after which a new link that still lacks hive records compares the stores once more."""
FORGED_MAX = 8
"""Number of records with false signatures that a peer may send; more end the link. A correct peer sends none."""
LOOK_S = 0.25
"""Interval at which the node checks whether a requested record is late."""

READY_MAX = 7
"""Maximum number of messages from a peer that are processed together with the one before them, if they have already
arrived."""

DUE_MAX = 64
"""Maximum number of requests, from a peer and to it, that may wait while the peer reads slowly; a further one is
dropped, and repeated by the next comparison. A correct peer causes at most nine."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Own:
    """A message of this side that waits to be sent."""

    message: Message | WantKeys


def control_only(wires: Iterable[bytes]) -> list[bytes]:
    """Select the control records; bytes that are not a record are dropped too."""
    return [record.wire for record in readable_records(wires) if rule_of(record.kind).category is Category.CONTROL]


class RecordSync:
    """State shared by the record sync of all links: who was asked for which record, what to send when, and limits on
    work.

    Args:
        replica: This machine's copy of the records.
        keyring: The network and group keys that members pass on to each other.
        read_clock: Reads both clocks.
        draw: Returns a random number in [0, 1), to spread the comparisons of many machines over time.
    """

    def __init__(
        self, replica: Replica, keyring: GroupKeys, read_clock: Callable[[], Now], draw: Callable[[], float]
    ) -> None:
        self.replica = replica
        self.keyring = keyring
        self.read_clock = read_clock
        self.draw = draw
        self.wants = Wants()
        self.effort = ComparisonBudget()
        self.open: list[PeerSync] = []
        self._outbox = Outbox()
        self._something_held = trio.Event()
        self._something_wanted = trio.Event()

    async def run(self) -> None:
        """Forward new records, and request late ones from another peer, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_retries)
            nursery.start_soon(self._run_held_back)
            async for push in self.replica.pushed:
                self._spread([self._outbox.take(push.records, push.source, self.read_clock().steady_s)])
                self._something_held.set()

    async def _run_held_back(self) -> None:
        while True:
            self._something_held = trio.Event()
            with trio.move_on_after(max(STATUS_S_MIN / 2, self._outbox.wait_s(self.read_clock().steady_s))):
                await self._something_held.wait()
            self._spread(self._outbox.due(self.read_clock().steady_s))

    def _spread(self, spreads: Sequence[NewRecords]) -> None:
        """Send every link the records that its peer may lack, with all names in one message."""
        made: dict[tuple[bytes, ...], list[bytes]] = {}
        can_wait = all(spread.can_wait for spread in spreads)
        for exchange in self.open if spreads else ():
            eager: list[Record] = []
            named: list[Record] = []
            for spread in spreads:
                eager += self._chosen(exchange, spread.eager, spread.source)
                named += self._chosen(exchange, spread.named, spread.source)
            key = tuple(record.record_id for record in (*eager, *named))
            if key not in made:
                made[key] = _messages(eager, named)
            exchange.push_nowait(made[key], piggyback=can_wait)

    def _chosen(self, exchange: PeerSync, records: Sequence[Record], source: NodeId | None) -> Sequence[Record]:
        """Select the records to send to one peer.

        A peer with a direct link to the source already gets them from there. Control records are always sent,
        since they include revocations.
        """
        peer = exchange.link.peer
        if not records or peer == source:
            return ()
        if exchange.reduced or (source is not None and states_link(self.replica.heard, source, peer)):
            return [record for record in records if rule_of(record.kind).category is Category.CONTROL]
        return records

    async def _run_retries(self) -> None:
        while True:
            await self._something_wanted.wait()
            await trio.sleep(LOOK_S)
            self.ask(self.wants.due(self.read_clock().steady_s))
            if not self.wants:
                self._something_wanted = trio.Event()

    def offered(self, exchange: PeerSync, names: Sequence[bytes]) -> Sequence[bytes]:
        """Record that a peer has records which are missing here; returns those to request from it now."""
        self._something_wanted.set()
        return self.wants.announced(exchange, names, self.read_clock().steady_s)

    def arrived(self, names: Sequence[bytes], over: PeerSync) -> set[bytes]:
        """Note that records arrived over a link; returns the names of those that were requested from it."""
        asked, now_s = {name for name in names if self.wants.asked(name) is over}, self.read_clock().steady_s
        for exchange in self.open:
            exchange.note_arrived(names)
        for name in names:
            self.ask(self.wants.arrived(name, now_s))
        return asked

    def ask(self, asks: Iterable[tuple[object, Sequence[bytes]]]) -> None:
        """Send requests for records to the given links."""
        for exchange, names in asks:
            assert isinstance(exchange, PeerSync)
            exchange.push_nowait([MESSAGES.encode(Want(tuple(names)))])


def _messages(eager: Sequence[Record], named: Sequence[Record]) -> list[bytes]:
    """Encode messages: complete records, and the names of others."""
    messages = [MESSAGES.encode(batch) for batch in batches(record.wire for record in eager)]
    categories: dict[Category, list[bytes]] = {}
    for record in named:
        categories.setdefault(rule_of(record.kind).category, []).append(record.record_id[:NAME_BYTES])
    return messages + [
        MESSAGES.encode(have) for category, names in categories.items() for have in announcements(category, names)
    ]


class PeerSync:
    """Record sync over one link.

    Args:
        link: An open link.
        shared: State shared with this node's other links.
        reduced: Returns why the peer's certificate allows control records only; empty if it allows all.
    """

    def __init__(self, link: Link, shared: RecordSync, reduced: Callable[[], str] = lambda: "") -> None:
        self.link = link
        self._shared = shared
        self._replica = shared.replica
        self._keyring = shared.keyring
        self._reduced = reduced
        self._caught_up = self._keyring.is_whole(link.session.key_commitment)
        self._reconciler = Reconciler(
            link.session.salt,
            leads=link.initiator,
            offers=self._replica.categories,
            is_open=self._is_open,
            may_index=lambda records: self._may_hash("index", records),
            may_digest=lambda records: self._may_hash("digest", records),
        )
        self._forged = 0
        self._settling_bytes = 0
        self._due_in, self._due = trio.open_memory_channel[Message | WantKeys | _Own](DUE_MAX)
        self._copied_in, self.copied = trio.open_memory_channel[Statement](1)
        self.settled = trio.Event()
        self.level = trio.Event()
        """Set once the peer's control records, hive records and grants have all arrived, however long that took."""

    @property
    def reduced(self) -> str:
        """The reason why only control records are synced on this link now; empty if all are."""
        return self._reduced() or ("" if self._caught_up else "the machines are still syncing the list of members")

    @property
    def has_grants(self) -> bool:
        """True if the peer's grants and revocations are here."""
        return self._reconciler.grants_settled

    def _is_open(self, category: Category) -> bool:
        return category is Category.CONTROL or not self.reduced

    def _may_hash(self, what: str, records: int) -> bool:
        return self._shared.effort.may((self.link.peer, what), records, self._now().steady_s)

    def _now(self) -> Now:
        return self._shared.read_clock()

    async def compare(self) -> None:
        """Start a comparison now, in addition to the periodic ones, because more categories may be synced
        than before.
        """
        await self._send(self._reconciler.start(self._now().wall_ms, self._replica.members_now))
        self._note_settled()

    async def run(self) -> None:
        """Sync records until the link closes or this is cancelled. A malformed message ends the link, nothing else.

        Messages are read even while sending is blocked: two sides that each waited for the
        other to read would wait for ever.
        """
        self._shared.wants.opened(self)
        self._shared.open.append(self)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._run_comparisons)
                nursery.start_soon(self._run_answers)
                nursery.start_soon(self._bound_settling)
                nursery.start_soon(self._repeat_if_stalled)
                nursery.start_soon(self._run_keys)
                nursery.start_soon(self._run_key_pushes)
                async for data in self.link.messages:
                    try:
                        await self._handle_all([data, *self._ready()])
                    except Malformed as error:
                        self.link.close_nowait(f"malformed message: {error.message}")
                        break
                nursery.cancel_scope.cancel()
        finally:
            self.settled.set()  # Tasks that wait for it continue, and find the link closed.
            self._shared.open.remove(self)
            self._shared.ask(self._shared.wants.closed(self, self._now().steady_s))

    async def _run_comparisons(self) -> None:
        """Start the periodic comparisons if this side opened the connection; on both sides, stop waiting for old
        requests.
        """
        while True:
            if self.link.initiator:
                await self.compare()
            await trio.sleep(COMPARE_S * (0.75 + 0.5 * self._shared.draw()))
            # A record that was requested and never arrived may have been replaced meanwhile; do not wait for it for
            # ever.
            self._reconciler.give_up_waiting()

    async def _run_answers(self) -> None:
        """Answer the peer's requests in order, no faster than the peer reads the answers."""
        free_s = 0.0
        async for due in self._due:
            if isinstance(due, _Own):
                await self._send([due.message])
            elif isinstance(due, Digests):
                await trio.sleep(max(0.0, free_s - self._now().steady_s))
                now = self._now()
                free_s = now.steady_s + DIGESTS_S_MIN
                await self._send(self._reconciler.on_digests(due, now.wall_ms, self._replica.members_now))
                self._note_settled()
            elif isinstance(due, Ranges):
                await self._answer_ranges(due)
            elif isinstance(due, Want):
                self._reconciler.on_wanted(due.names)
                wires = self._replica.categories.wires(due.names)
                await self._send(batches(control_only(wires) if self.reduced else wires))
            elif isinstance(due, WantKeys):
                await self._send_keys(due.commitments)

    async def _answer_ranges(self, message: Ranges) -> None:
        try:
            out, lacking = self._reconciler.on_ranges_untrusted(message)
        except Malformed as error:
            self.link.close_nowait(f"malformed message: {error.message}")
            return
        await self._lack(CATEGORIES[message.lane], lacking)
        await self._send(out)
        self._note_settled()

    async def _lack(self, category: Category, names: Sequence[bytes]) -> None:
        """Request the records that the peer has and this store lacks, except those already requested from
        another peer.
        """
        self._reconciler.on_offered(category, names)
        if ask := self._shared.offered(self, names):
            await self._send([Want(tuple(ask))])

    async def _send_keys(self, commitments: Sequence[bytes]) -> None:
        if keys := self._keyring.keys_for(commitments, self.link.peer):
            await self._send([Keys(keys)])

    def _note_settled(self) -> None:
        if self._reconciler.lasting_settled:
            self.level.set()
        if self._reconciler.control_settled or self._settling_bytes > SETTLE_BYTES_MAX:
            self.settled.set()

    async def _bound_settling(self) -> None:
        with trio.move_on_after(SETTLE_S):
            await self.settled.wait()
        self._reconciler.give_up_waiting()
        self.settled.set()

    async def _repeat_if_stalled(self) -> None:
        """Repeat the first comparison at most once: a hive record that was replaced after it was offered
        never arrives.
        """
        with trio.move_on_after(COMPARE_S / 2) as waiting:
            while True:
                received = self._settling_bytes
                with trio.move_on_after(STALLED_S):
                    await self.level.wait()
                    return
                if received == self._settling_bytes and self._reconciler.abandon_hive_requests():
                    break
        if not waiting.cancelled_caught:
            await self.compare()

    def _ready(self) -> list[bytes]:
        """Take further messages that have already arrived, so that their records are stored in one transaction."""
        ready: list[bytes] = []
        with suppress(trio.WouldBlock, trio.EndOfChannel):
            while len(ready) < READY_MAX:
                ready.append(self.link.messages.receive_nowait())
        return ready

    async def _handle_all(self, messages: Sequence[bytes]) -> None:
        records: list[bytes] = []
        for data in messages:
            message = MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX + 64)
            if isinstance(message, RecordBatch):
                records += message.records
                continue
            # Later messages may depend on these records: a key is accepted only if the commitment to it is stored.
            await self._take(records)
            records = []
            await self._handle(message)
            # Let other tasks run between two messages, however many of this peer are waiting.
            await trio.lowlevel.checkpoint()
        await self._take(records)

    async def _handle(self, message: object) -> None:
        if isinstance(message, (Digests, Ranges, Want, WantKeys)):
            self._put_due(message)
        elif isinstance(message, Have):
            self._on_have(message)
        elif isinstance(message, Copied):
            with suppress(trio.WouldBlock):
                self._copied_in.send_nowait(message.statement)
        elif isinstance(message, Keys):
            await self._take_keys(message)

    def _on_have(self, message: Have) -> None:
        category = CATEGORIES[message.lane]
        if not self._is_open(category):
            log.debug("the peer offered records that are not synced on this link yet")
            return
        lacking = [name for name in message.names if not self._replica.categories.holds(name)]
        self._reconciler.on_offered(category, lacking)
        if ask := self._shared.offered(self, lacking):
            self._put_due(_Own(Want(tuple(ask))))

    async def _take_keys(self, message: Keys) -> None:
        try:
            if await self._keyring.take_untrusted(message.keys) and (lacking := self._keyring.lacking()):
                self._put_due(_Own(WantKeys(lacking)))
        except OurFault as fault:
            log.error("keys from a link could not be stored: %s", fault.message)

    async def _run_keys(self) -> None:
        """Request missing keys once the control records are in sync, and again whenever they change."""
        with self._replica.changes({CERTIFICATE, EPOCH, FLEET_EPOCH}) as changes:
            await self.settled.wait()
            await self._catch_up()
            while True:
                self._keyring.reload_group_keys()
                if lacking := self._keyring.lacking():
                    await self._send([WantKeys(lacking)])
                await changes.receive()

    async def _run_key_pushes(self) -> None:
        """Send keys that were just made or received here; the peer stores only those it lacks."""
        await self.settled.wait()
        while True:
            await self._keyring.gained.wait()
            await self._send_keys(self._keyring.recent)

    async def _catch_up(self) -> None:
        """Sync all records over a link that began with an old network key, once the control records are in sync and the
        newest keys were sent.
        """
        if not self._caught_up:
            await self._send_keys([gate.commitment for gate in self._keyring.ring() if gate.whole])
            self._caught_up = True
            await self.compare()

    def _put_due(self, due: Message | WantKeys | _Own) -> None:
        try:
            self._due_in.send_nowait(due)
        except trio.WouldBlock:
            log.debug("a request was dropped: %d are waiting already; the next comparison repeats it", DUE_MAX)

    def push_nowait(self, messages: Iterable[bytes], *, piggyback: bool = False) -> None:
        """Send new records, or only their names, to this link's peer; ``piggyback`` as in ``Link.send_message_nowait``.

        Messages that do not fit into the queue are dropped; the next comparison finds those records.
        """
        for message in messages:
            if not self.link.send_message_nowait(message, piggyback=piggyback):
                log.debug(
                    "new records were not sent to %s now; the next comparison of stores finds them",
                    suffix(self.link.peer),
                )
                return

    def note_arrived(self, names: Sequence[bytes]) -> None:
        """Note that records have arrived, over this link or another one."""
        self._reconciler.on_arrived(*names)
        self._note_settled()

    async def _take(self, records: Sequence[bytes]) -> None:
        if not records:
            return
        self._settling_bytes += sum(map(len, records))
        try:
            wires = control_only(records) if self.reduced else records
            taken = await self._replica.take_untrusted(wires, self.link.peer)
        except OurFault as fault:
            # Keep the link, which runs and presence need too; a later comparison requests these records again.
            log.error("records from a link could not be stored: %s", fault.message)
            return
        asked_here = self._shared.arrived([record.record_id[:NAME_BYTES] for record in taken.arrived], self)
        for refusal in taken.refused:
            if refusal.record.record_id[:NAME_BYTES] in asked_here:
                self._refuse(refusal.record, refusal.until_ms)
        self._forged += taken.forged
        if self._forged > FORGED_MAX:
            self.link.close_nowait("records with false signatures")

    def _refuse(self, record: Record, until_ms: int | None) -> None:
        self._reconciler.on_rejected(record.record_id, rule_of(record.kind).category, record.version, until_ms)

    async def _send(self, messages: Iterable[Message | WantKeys | Keys]) -> None:
        try:
            for message in messages:
                await self.link.send_message(MESSAGES.encode(message))
        except Unreachable:
            return  # The link ended; the next one starts with a comparison.
