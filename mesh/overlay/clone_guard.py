"""Handling of cloned identities: two machines that run with one key.

The link that existed first is kept; the other machine's link carries control records only, and both are notified. A
machine never loses its full link because of a third party's claim, but only if this node itself has a live link to one
boot while another boot proves the same key. Conflicting signed statements are combined into a proof
(``mesh.records.clone_proof``), which only makes the warning known on all machines.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from contextlib import suppress

import trio

from mesh.base.clock import Now, version_ms
from mesh.base.codec import Malformed, encode
from mesh.base.db import Database
from mesh.base.errors import MeshError, OurFault, Unreachable
from mesh.base.names import NodeId, suffix
from mesh.link.link import Link
from mesh.link.messages import MESSAGE_BYTES_MAX, MESSAGES, Copied, RecordBatch
from mesh.records.clone_proof import (
    OVERLAP_MS_MIN,
    CloneWitness,
    ProofBody,
    Statement,
    boot_start_ms,
    cloned_nodes,
    sign_of,
)
from mesh.records.kinds import COPY_PROOF, DAY_MS, KINDS, Category, rule_of
from mesh.records.presence import read_untrusted
from mesh.records.record import parse_untrusted
from mesh.replica import store
from mesh.replica.reconcile import batches
from mesh.replica.replica import Replica

ANSWER_S = 5.0
"""Time limit for the existing link to answer when another machine appears with its key; after
that the new link replaces it."""
PLACE_S = 60.0
"""Of two machines with one identity, the one that connected first has the full link. After that link ended, the place
is reserved for it for this time."""
SECONDS_MAX = 64
"""Maximum number of links of clones that are kept, for control records only; a further one is closed."""
SPREAD_S = 2.0
"""Longest time that a machine that finds a clone waits (more in a large mesh) for another one to publish the proof."""
TELL_S = 60.0
"""The shortest time between two notices to the machines of a cloned identity, and between two warnings in the log."""

CONTROL = frozenset(number for number, rule in KINDS.items() if rule.category is Category.CONTROL)
ADVICE = (
    "on the copy, run `hivemesh machine leave`, which gives it a key of its own; "
    "or on the original `hivemesh machine key rotate`, which ends the copy's key"
)

log = logging.getLogger(__name__)


class CloneGuard:
    """Detects cloned identities, this machine's own included, and limits their links.

    Args:
        replica: This machine's copy of the records.
        database: The open ``mesh.db``.
        boot: Id of this start of the node.
        read_clock: Reads both clocks.
        draw: Returns a random number in [0, 1).
        publish_presence: Publishes this machine's presence soon, which is a new signed statement.
    """

    def __init__(
        self,
        replica: Replica,
        database: Database,
        boot: bytes,
        read_clock: Callable[[], Now],
        draw: Callable[[], float],
        publish_presence: Callable[[], None],
    ) -> None:
        self._replica = replica
        self._database = database
        self._boot = boot
        self._read_clock = read_clock
        self._draw = draw
        self._publish_presence = publish_presence
        self._witness = CloneWitness()
        self._proven: dict[NodeId, int] = {}
        self._seen_at_s: dict[NodeId, float] = {}
        self._told_at_s: dict[object, float] = {}
        self._places: dict[NodeId, tuple[bytes, float]] = {}
        self._seconds: dict[NodeId, Link] = {}
        self._due: dict[NodeId, ProofBody] = {}
        self._something_due = trio.Event()
        self._challenged = trio.Event()

    # Known clones.

    def known(self) -> Collection[NodeId]:
        """List the machines with a cloned identity, by proofs or by this node's own links; for a day after the last
        sign of it.
        """
        now_s = self._read_clock().steady_s
        recent = {node for node, at_s in self._seen_at_s.items() if now_s - at_s < DAY_MS / 1000}
        return (recent | self._proven.keys()) - self._replica.members_now.retired.keys()

    def warnings(self, title: Callable[[NodeId], str]) -> list[str]:
        """List the warnings for the user, one line each."""
        return [self._line(node, title(node)) for node in sorted(self.known())]

    def _line(self, node: NodeId, title: str) -> str:
        if node == self._replica.me.node:
            return f"duplicate identity: another machine runs with this machine's key (a copied home or disk); {ADVICE}"
        return (
            f"duplicate identity: two machines run with the key of {title} (a copied home or disk); "
            f"the one that connected first keeps its link; {ADVICE}"
        )

    def _note(self, node: NodeId) -> None:
        """Record a cloned identity, and log a warning at most every TELL_S."""
        self._seen_at_s[node] = self._read_clock().steady_s
        if self._may_tell(("log", node)):
            log.warning("%s", self._line(node, suffix(node)))

    def _may_tell(self, what: object) -> bool:
        now_s = self._read_clock().steady_s
        if now_s - self._told_at_s.get(what, -TELL_S) < TELL_S:
            return False
        self._told_at_s[what] = now_s
        return True

    def see(self, link: Link) -> None:
        """Compare the statement that a new link's peer signed with earlier ones."""
        self._take(link.peer, self._witness.see(link.session.peer_public_key, link.session.statement))

    def _take(self, node: NodeId, proof: ProofBody | None) -> None:
        if proof is not None:
            self._note(node)
            self._due[node] = proof
            self._something_due.set()

    def check_notice_untrusted(self, statement: Statement) -> None:
        """Check a signed statement that a peer received; it may show that a clone runs with this machine's key.

        It counts only if this machine's key signed it, and if that boot was alive at the same time as this one; an
        earlier start of this machine was not.
        """
        me, mesh = self._replica.me, self._replica.members_now.mesh
        sign = sign_of(statement)
        if sign is None or statement.boot == self._boot or not statement.is_signed_by(me.public_key, mesh):
            return
        started_ms = boot_start_ms(self._boot)
        if sign.start_ms > started_ms or sign.end_ms >= started_ms + OVERLAP_MS_MIN:
            self._note(me.node)
            if self._may_tell("speak"):
                self._challenged.set()

    # Links.

    def is_second(self, old: Link | None, fresh: Link) -> bool:
        """Return whether a new link may belong to a clone: it comes from another run of the node than the existing
        link, or than the one for which the place is reserved.

        If the identity is known to be cloned, any second link counts.
        """
        if old is not None and not old.closed.is_set():
            return old.session.peer_boot != fresh.session.peer_boot or fresh.peer in self.known()
        boot, until_s = self._places.get(fresh.peer, (b"", 0.0))
        return boot not in (b"", fresh.session.peer_boot) and self._read_clock().steady_s < until_s

    def ended(self, link: Link) -> None:
        """After the full link of a cloned identity has ended, let only the same one of the two machines replace it for
        PLACE_S.
        """
        if link.peer in self.known():
            self._places[link.peer] = (link.session.peer_boot, self._read_clock().steady_s + PLACE_S)

    async def keep_second(self, first: Link | None, link: Link) -> None:
        """Keep a clone's link until it ends; only control records are sent over it.

        Args:
            first: The live link to the other boot, or None if only its priority is reserved.
            link: The clone's link.
        """
        self._note(link.peer)
        if first is not None and self._may_tell(("peers", link.peer)):
            first.send_message_nowait(MESSAGES.encode(Copied(link.session.statement)), control=True)
        link.send_message_nowait(MESSAGES.encode(Copied((first or link).session.statement)), control=True)
        earlier = self._seconds.get(link.peer)
        if earlier is not None:
            earlier.close_nowait("replaced")
        elif len(self._seconds) >= SECONDS_MAX:
            link.close_nowait("there are too many links to machines with a cloned identity")
            return
        self._seconds[link.peer] = link
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_control, link)
                nursery.start_soon(self._take_control, link)
                nursery.start_soon(_refuse_channels, link)
                nursery.start_soon(self._watch_place, first, link)
                await link.closed.wait()
                nursery.cancel_scope.cancel()
        finally:
            if self._seconds.get(link.peer) is link:
                del self._seconds[link.peer]

    async def _watch_place(self, first: Link | None, link: Link) -> None:
        """Close the clone's restricted link PLACE_S after the first machine's link has ended, so that the clone can
        reconnect with a full one.
        """
        if first is not None:
            await first.closed.wait()
        await trio.sleep(PLACE_S)
        link.close_nowait("the other machine with this identity is gone; reconnect")

    async def _send_control(self, link: Link) -> None:
        sent: set[bytes] = set()
        with self._replica.changes(CONTROL) as changes, suppress(Unreachable):
            while True:
                fresh = [
                    r
                    for r in store.category_records(self._database.reader, Category.CONTROL)
                    if r.record_id not in sent
                ]
                sent |= {record.record_id for record in fresh}
                for batch in batches([record.wire for record in fresh]):
                    await link.send_message(MESSAGES.encode(batch))
                await changes.receive()

    async def _take_control(self, link: Link) -> None:
        async for data in link.messages:
            try:
                message = MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX + 64)
                if isinstance(message, RecordBatch):
                    wires = [
                        w for w in message.records if rule_of(parse_untrusted(w).kind).category is Category.CONTROL
                    ]
                    await self._replica.take_untrusted(wires, link.peer)
            except Malformed as error:
                link.close_nowait(f"malformed message: {error.message}")
            except OurFault as fault:
                log.error("records from a link could not be stored: %s", fault.message)

    # Proofs.

    async def run(self) -> None:
        """Check presences and proofs as they arrive, and publish the proofs found here, until cancelled."""
        self._load_proofs()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_presences)
            nursery.start_soon(self._run_proofs)
            nursery.start_soon(self._run_publishing)
            nursery.start_soon(self._run_responses)

    async def _run_presences(self) -> None:
        me = self._replica.me.node
        async for records in self._replica.presences:
            for record in records:
                if record.author == me:
                    presence = read_untrusted(record)
                    foreign = presence is not None and presence.boot != self._boot
                    if foreign and version_ms(record.version) >= boot_start_ms(self._boot) + OVERLAP_MS_MIN:
                        self._note(me)
                elif (certified := self._replica.members_now.certificates.get(record.author)) is not None:
                    self._take(record.author, self._witness.see(certified.public_key, record))

    async def _run_responses(self) -> None:
        """When a clone of this machine was reported, publish a new presence record, once both have run long enough in
        parallel for it to prove the clone.
        """
        while True:
            await self._challenged.wait()
            self._challenged = trio.Event()
            await trio.sleep(1.5 * OVERLAP_MS_MIN / 1000)
            self._publish_presence()

    async def _run_proofs(self) -> None:
        async for _ in self._replica.changes({COPY_PROOF}):
            self._load_proofs()

    def _load_proofs(self) -> None:
        held = store.records_of(self._database.reader, COPY_PROOF, self._read_clock().wall_ms)
        self._proven = cloned_nodes((record for record, _ in held), self._replica.members_now.mesh)
        for node in self._proven:
            self._note(node)

    async def _run_publishing(self) -> None:
        while True:
            await self._something_due.wait()
            self._something_due = trio.Event()
            await trio.sleep((SPREAD_S + 0.02 * len(self._replica.members_now.certificates)) * self._draw())
            due, self._due = self._due, {}
            for node, proof in due.items():
                age_ms = self._read_clock().wall_ms - version_ms(self._proven.get(node, 0))
                if age_ms > DAY_MS // 2:
                    await self._publish(node, proof)

    async def _publish(self, node: NodeId, proof: ProofBody) -> None:
        try:
            await self._replica.publish(COPY_PROOF, node, encode(proof))
        except MeshError as fault:
            log.error("the proof of a cloned identity was not published: %s", fault.message)


async def _refuse_channels(link: Link) -> None:
    async for incoming in link.incoming:
        await incoming.channel.aclose("another machine with this identity was connected first")
