"""All links of this node: opens them, keeps one per machine, and carries records and channels over them.

It implements ``mesh.base.ports.Channels``. A peer's identity comes only from the handshake. Incoming channels are
delivered over memory channels, one for each range of purposes, never by callback.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Protocol

import trio

from mesh.base.clock import Now
from mesh.base.crypto import Entropy
from mesh.base.db import Database
from mesh.base.errors import MeshError, Unreachable
from mesh.base.names import NodeId, suffix
from mesh.base.ports import NOT_SERVED, Channel, Incoming, Member
from mesh.base.recent import RateLimit
from mesh.link.handshake import Responder
from mesh.link.link import Link
from mesh.link.messages import CIRCUIT_PURPOSE, FROZEN_PURPOSES, OFFER_PURPOSE
from mesh.link.ticks import next_tick
from mesh.link.transport import PIPED
from mesh.overlay.clone_guard import ANSWER_S, CloneGuard
from mesh.overlay.dial_policy import MOVED, LinkFacts, newer_wins
from mesh.overlay.dial_scheduler import DialScheduler, Initiators
from mesh.overlay.held_link import HeldLink
from mesh.overlay.peer_selection import may_enter
from mesh.overlay.presence_publisher import LocalPresence, PresencePublisher
from mesh.overlay.relay import RelayService, RelaySettings
from mesh.overlay.relay_routes import Route
from mesh.records.certificates import certificate_body_untrusted
from mesh.records.kinds import CERTIFICATE, EXPULSION, LEAVING, PRESENCE, ROTATION
from mesh.records.presence import REVISION, TICK_S
from mesh.replica.group_keys import GroupKeys
from mesh.replica.replica import Replica
from mesh.replica.sync import PeerSync, RecordSync

ACCEPTED_MAX = 6
"""Maximum number of connections of one machine that are accepted in ACCEPTED_S; a further one is closed at once."""
ACCEPTED_S = 60.0
"""The time over which accepted connections of one machine are counted."""
ACCEPTED_KEPT_MAX = 1024
"""Maximum number of machines that are counted; the one whose last connection is oldest is forgotten first."""
INCOMING_WAITING_MAX = 64
"""Maximum number of channels opened by peers that may wait per range of purposes, over all
links; a further one is refused."""
OLD_LINKS_MAX = 4
"""Maximum number of earlier links to one machine that stay for their channels; beyond it the oldest ends."""
LOCAL_PAUSES_S = (0.0, 5.0, 25.0)
"""Pauses before the trials of a local path after a change of network; a new network may not carry data at once."""
MEMBERSHIP_CHECK_S = 10.0
"""Interval at which the certificates of both ends of every link are checked, in addition to checks
after each change of records."""

log = logging.getLogger(__name__)


def _is_closed(held: HeldLink, purpose: int) -> bool:
    """Tell whether a purpose is closed because the revisions differ, so that no machine ignores a new protection."""
    return held.link.session.peer_revision != REVISION and purpose not in FROZEN_PURPOSES


class OtherDialler(Protocol):
    """Opens links by other means than addresses, with pauses of its own."""

    def hurry(self, node: NodeId | None) -> None:
        """Shorten the pause for a machine that is needed, or for all because the network has changed."""
        ...

    def failure(self, node: NodeId) -> MeshError | None:
        """Return why the last attempt has failed."""
        ...


class Overlay:
    """Manages every link of this node.

    Args:
        replica: This machine's copy of the records.
        database: The open ``mesh.db``, which stores the addresses where keys were proved.
        place: Sources of the values in this machine's presence.
        initiators: Makes the initiating side of handshakes.
        read_clock: Reads both clocks.
        entropy: Source of randomness.
        links: Dictionary in which the links are kept; the replica reads it.
        responders: Makes the accepting side of handshakes inside circuits.
        relays: Whether and how fast this machine relays.
        keyring: The network and group keys.
        refusal: Returns the reason why a machine may not open a channel for a purpose, or an empty text.
    """

    def __init__(
        self,
        replica: Replica,
        database: Database,
        place: LocalPresence,
        initiators: Initiators,
        read_clock: Callable[[], Now],
        entropy: Entropy,
        links: dict[NodeId, HeldLink],
        responders: Callable[[], Responder],
        relays: RelaySettings,
        keyring: GroupKeys,
        refusal: Callable[[int, Member | None], str],
    ) -> None:
        self._replica = replica
        self._me = replica.me.node
        self._read_clock = read_clock
        self._entropy = entropy
        self._refusal = refusal
        self._software = place.software
        self.links = links
        self.other_dialler: OtherDialler | None = None
        self._running: list[HeldLink] = []
        """All links, the oldest first. Besides those in ``links``, some stay until their channels have ended: suspended
        ones, and those that a faster path has replaced."""
        self._routes: dict[range, tuple[trio.MemorySendChannel[Incoming], trio.MemoryReceiveChannel[Incoming]]] = {}
        self._arrivals = RateLimit(ACCEPTED_MAX, ACCEPTED_S, ACCEPTED_KEPT_MAX)
        self._moved = trio.Event()
        self._sync = RecordSync(replica, keyring, read_clock, self.draw)
        self._publisher = PresencePublisher(replica, place, self._since_s, read_clock, self.draw)
        self.duplicates = CloneGuard(replica, database, place.boot, read_clock, self.draw, self._publisher.publish_soon)
        self._scheduler = DialScheduler(
            replica,
            database,
            initiators,
            read_clock,
            self.draw,
            gates=lambda: len(keyring.ring()),
            loopback=place.loopback,
            links=links,
            keep=self._keep,
        )
        self.relaying = RelayService(
            replica,
            lambda expected: initiators(expected, 0),
            responders,
            read_clock,
            self.draw,
            relays,
            links,
            self._keep,
        )

    # Methods of mesh.base.ports.Channels, and requests of the node.

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel over the link to a machine; see ``mesh.base.ports.Channels``."""
        held = self.links.get(node)
        if held is None:
            self.look_for(node)
            raise Unreachable("there is no link to that machine now", hint="see `hivemesh machine list`", node=node)
        if _is_closed(held, purpose):
            message = f"{self._name_of(node)} runs another version of hivemesh"
            raise Unreachable(message, hint="see `hivemesh status`", node=node, reason="version")
        await held.wait_settled()
        if reduced := held.exchange.reduced:
            raise Unreachable(
                f"the link to that machine carries only records about members now: {reduced}",
                hint="see `hivemesh status` on both machines",
                node=node,
            )
        return await held.link.open_channel(purpose, request, bulk=bulk)

    def _name_of(self, node: NodeId) -> str:
        member = self._replica.member(node)
        return suffix(node) if member is None else member.unique_name

    def _why_closed(self, node: NodeId) -> str:
        """Tell a machine of another revision why it is refused. Released versions show this sentence as it is."""
        me = self._replica.me.unique_name
        return f"{me} runs another version, {self._software}; there: hivemesh machine update {self._name_of(node)}"

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        """Receive the channels that other machines open for these purposes; a service that starts again goes on with
        the same queue.
        """
        return self._routes.setdefault(purposes, trio.open_memory_channel[Incoming](INCOMING_WAITING_MAX))[1]

    def look_for(self, node: NodeId) -> None:
        """Connect to a machine soon, because a command needs it."""
        self._scheduler.look_for(node)
        self.relaying.look_for(node)
        if self.other_dialler is not None:
            self.other_dialler.hurry(node)

    def sighted(self, instance: str, addresses: tuple[str, ...]) -> None:
        """Record an announcement on the local network that carries this mesh's tag; an empty tuple removes it."""
        self._scheduler.sighted(instance, addresses)

    async def connect(self, addresses: Sequence[str], expected: NodeId) -> Link:
        """Connect now to addresses that the user gave.

        Raises:
            Unreachable, Refused: The expected machine did not answer at any of them.
        """
        return await self._scheduler.connect(addresses, expected)

    def addresses_of(self, node: NodeId) -> dict[str, str]:
        """Return a member's addresses, each with the reason why it is not tried now, or empty."""
        return self._scheduler.judge_addresses(node, self._read_clock().steady_s)

    def dial_failure(self, node: NodeId) -> MeshError | None:
        """Return why the last attempt to connect to a machine failed; None if none has since the last link."""
        other = self.other_dialler.failure(node) if self.other_dialler else None
        return other or self._scheduler.failures.get(node)

    def network_changed(self, gone: Collection[str] = ()) -> None:
        """After a change of network or a wake: end dead links, reconnect without pauses, and publish the addresses.

        Args:
            gone: Addresses that this machine no longer has. Their links are given up at once; all others are probed.
        """
        self._replica.outage.doubt(self._read_clock())
        for held in self._running:
            if held.local_host in gone:
                held.lost_address = True
                held.link.give_up(MOVED)
        self._moved.set()
        self.relaying.network_changed()
        self._scheduler.network_changed()
        if self.other_dialler is not None:
            self.other_dialler.hurry(None)
        self._publisher.publish_soon()

    def speak(self) -> None:
        """Publish a presence soon, because this machine's name, addresses or load have changed."""
        self._publisher.publish_soon()

    def announce_clusters(self, names: tuple[str, ...]) -> None:
        """Publish the names of the clusters for which this machine is the gateway, in every presence from now on."""
        self._publisher.clusters = names
        self._publisher.publish_soon()

    # Running the links.

    async def run(self, arrivals: trio.MemoryReceiveChannel[Link]) -> None:
        """Open and keep links until cancelled.

        Args:
            arrivals: Links that others opened, after their handshake.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._scheduler.run)
            nursery.start_soon(self.relaying.run)
            nursery.start_soon(self._publisher.run)
            nursery.start_soon(self._run_ticks)
            nursery.start_soon(self._run_probes, nursery)
            nursery.start_soon(self.duplicates.run)
            nursery.start_soon(self._sync.run)
            nursery.start_soon(self._run_membership_checks)
            nursery.start_soon(self._replica.run_sweep)
            async for link in arrivals:
                nursery.start_soon(self._keep, link)

    async def _run_ticks(self) -> None:
        while True:
            if self._replica.outage.tick(self._read_clock()):
                self.network_changed()
            await trio.sleep_until(next_tick(TICK_S))

    async def _run_probes(self, nursery: trio.Nursery) -> None:
        async def probe(held: HeldLink) -> None:
            probed = held.probed = trio.Event()
            await held.link.probe(MOVED)
            probed.set()
            for pause_s in LOCAL_PAUSES_S:
                await trio.sleep(pause_s)
                if not held.is_direct or self.links.get(held.link.peer) is not held or held.probed is not probed:
                    return
                await self._scheduler.try_local_path(nursery, held.link)

        while True:
            await self._moved.wait()
            self._moved = trio.Event()
            for held in self._running:
                if not held.link.closed.is_set():
                    nursery.start_soon(probe, held)

    def close_nowait(self, reason: str) -> None:
        """Close every link, and send the reason to each peer."""
        for held in self._running:
            held.link.close_nowait(reason)

    def _refusal_for(self, link: Link, via: Route) -> str | None:
        """Return the reason for refusing a link that another machine opened; None to accept it."""
        if link.initiator or via:
            return None
        if not self._arrivals.take(link.peer, self._read_clock().steady_s):
            return "connected too often; try again in a minute"
        inbound = sum(held.is_direct and not held.link.initiator for held in self.links.values())
        held = self.links.get(link.peer)
        if (held is not None and held.is_direct) or may_enter(len(self._replica.members_now.certificates) - 1, inbound):
            return None
        return self._scheduler.refusal(link.peer)

    async def _keep(self, link: Link, via: Route = ()) -> None:
        """Keep one link until it ends."""
        peer, now = link.peer, self._read_clock()
        self.duplicates.see(link)
        refusal = self._refusal_for(link, via)
        if refusal is not None:
            link.close_nowait(refusal)
            return
        fresh = HeldLink(link, now, PeerSync(link, self._sync, partial(self._reduced, link)), via)
        if not await self._takes_place(fresh):
            return
        fresh.reduced = fresh.exchange.reduced
        carrier = self.links.get(via[0], fresh) if via else fresh
        fresh.local_host = carrier.link.local_host
        self.links[peer] = fresh
        has_new_revision = self._replica.note_revision(peer, link.session.peer_revision)
        self._review_old_links(fresh)
        self._running.append(fresh)
        self._scheduler.failures.pop(peer, None)
        if fresh.is_direct and self._scheduler.regained(peer):
            self.relaying.network_changed()
        way = f", {link.remote}" if via else f", connected at {fresh.address}" if fresh.address else ""
        log.info("link to %s is up%s", suffix(peer), way)
        self._links_changed()
        # Records that arrived since the handshake could not close this link yet, so check them now.
        unwanted = self._unwanted(peer)
        if unwanted is not None:
            link.close_nowait(unwanted)
        try:
            try:
                if has_new_revision:
                    await self._replica.save_revisions()
                await self._run_link(fresh)
            finally:
                self._note_closed(fresh)
            if peer not in self.links:
                await self._replica.save_records_of(peer)
            await link.ended.wait()
        finally:
            self._running.remove(fresh)

    def _note_closed(self, held: HeldLink) -> None:
        link = held.link
        peer = link.peer
        if self.links.get(peer) is held:
            del self.links[peer]
            if draining := self._draining(peer, held):
                self.links[peer] = draining[-1]
            self.duplicates.ended(link)
            if held.is_direct:
                self._publisher.ended(peer)
        if held.is_direct:
            self._scheduler.lived(peer, self._read_clock().steady_s - held.since.steady_s, link.close_reason)
        if held.address and peer not in self.links:
            self._scheduler.lost(peer, link.close_reason)
        log.info("link to %s is down: %s", suffix(peer), link.close_reason)
        self._links_changed()

    def _draining(self, peer: NodeId, newest: HeldLink | None) -> list[HeldLink]:
        """List the earlier links to a machine that still work."""
        earlier = [held for held in self._running if held.link.peer == peer and held is not newest]
        return [held for held in earlier if not held.link.close_reason]

    def _review_old_links(self, fresh: HeldLink) -> None:
        """End the earlier links to a machine whose channels cannot go on, as its new link shows."""
        earlier = [held for held in self._running if held.link.peer == fresh.link.peer and not held.link.is_ending]
        for held in earlier[:-OLD_LINKS_MAX]:
            held.link.close_nowait("replaced")
        for held in earlier:
            if held.link.session.peer_boot != fresh.link.session.peer_boot:
                held.link.close_nowait("the other machine has restarted")
            elif held.lost_address and held.local_host != fresh.local_host:
                held.link.abort(MOVED)
            else:
                held.link.expect_peer()

    async def _takes_place(self, fresh: HeldLink) -> bool:
        """Decide whether a new link becomes the only one to its machine, in place of an existing one.

        If not, this returns when the new link has ended.
        """
        link, peer = fresh.link, fresh.link.peer
        while True:
            held = self.links.get(peer)
            old = None if held is None or held.link.closed.is_set() else held.link
            if self.duplicates.is_second(old, link):
                if old is None or await old.answers(ANSWER_S):
                    await self.duplicates.keep_second(old, link)
                    return False
                old.close_nowait("replaced")
                for earlier in self._draining(peer, held):
                    earlier.link.close_nowait("replaced")
                if self.links.get(peer) is held or peer not in self.links:
                    return True
                continue
            if held is not None and old is not None:
                age_s = self._read_clock().steady_s - held.since.steady_s
                facts = LinkFacts(old.session.peer_boot, old.initiator, age_s, held.is_direct)
                if not newer_wins(
                    self._me, peer, facts, LinkFacts(link.session.peer_boot, link.initiator, 0, fresh.is_direct)
                ):
                    # A peer that opens a second link may have lost the first, which this side cannot know yet.
                    if not link.initiator and not await old.probe("replaced") and not link.close_reason:
                        continue
                    link.close_nowait("replaced")
                    return False
                self._retire(held, fresh)
            elif draining := self._draining(peer, held):
                self.links[peer] = draining[-1]  # The newest link has just ended.
                continue
            return True

    def _retire(self, held: HeldLink, fresh: HeldLink) -> None:
        still_works = held.link.is_switching or (fresh.is_direct and not held.is_direct)
        if not still_works and not held.link.suspend("replaced"):
            held.link.close_nowait("replaced")

    async def _run_link(self, held: HeldLink) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(held.exchange.run)
            nursery.start_soon(self._route, held)
            nursery.start_soon(self._run_clone_notices, held)
            for earlier in self._draining(held.link.peer, held):
                nursery.start_soon(self._drain, earlier, held)
            if held.address is not None and held.address != PIPED and not held.link.is_punched:
                nursery.start_soon(self._scheduler.remember, held.link.peer, held.address)
            await held.link.closed.wait()
            nursery.cancel_scope.cancel()

    async def _drain(self, earlier: HeldLink, newer: HeldLink) -> None:
        """Close a replaced link once the peer uses the newer one too, and no channel is left."""
        await newer.wait_settled()
        await earlier.link.wait_drained()
        if not earlier.link.closed.is_set():
            earlier.link.close_nowait("replaced")

    async def _run_clone_notices(self, held: HeldLink) -> None:
        async for statement in held.exchange.copied:
            self.duplicates.check_notice_untrusted(statement)

    def _since_s(self) -> dict[NodeId, float]:
        return {peer: held.since.steady_s for peer, held in self.links.items() if held.is_direct}

    async def _route(self, held: HeldLink) -> None:
        await held.exchange.settled.wait()
        async for incoming in held.link.incoming:
            target = next((send for purposes, (send, _) in self._routes.items() if incoming.purpose in purposes), None)
            try:
                if reduced := held.exchange.reduced:
                    await incoming.channel.aclose(f"this link carries control records only: {reduced}")
                elif _is_closed(held, incoming.purpose) and incoming.purpose != OFFER_PURPOSE:
                    await incoming.channel.aclose(self._why_closed(held.link.peer))
                elif refused := self._refusal(incoming.purpose, self._replica.member(incoming.channel.peer)):
                    await incoming.channel.aclose(refused)
                elif incoming.purpose == CIRCUIT_PURPOSE:
                    self.relaying.take_nowait(incoming, direct=held.is_direct)
                elif target is None:
                    await incoming.channel.aclose(NOT_SERVED)
                else:
                    target.send_nowait(incoming)
            except trio.WouldBlock:
                await incoming.channel.aclose("busy")
            except trio.BrokenResourceError:
                await incoming.channel.aclose(NOT_SERVED)

    def _links_changed(self) -> None:
        self._publisher.publish_soon()
        self._scheduler.look()
        self._replica.wake({PRESENCE})

    def draw(self) -> float:
        """Return a random number in [0, 1)."""
        return int.from_bytes(self._entropy(4), "big") / 2**32

    def _reduced(self, link: Link) -> str:
        """Return why certificates allow a link to carry control records only; empty if they allow everything."""
        if self._replica.is_expired(self._me):
            return "this machine's certificate has expired"
        # If the peer's certificate has not arrived as a record yet, use the one it proved in the handshake.
        if link.peer in self._replica.members_now.certificates:
            member = self._replica.member(link.peer) if self._replica.is_expired(link.peer) else None
            return "" if member is None else f"the certificate of {member.name} has expired"
        shown = certificate_body_untrusted(link.session.peer_certificate)
        end_s = None if shown is None else shown.not_after_s
        return "" if end_s is None or self._read_clock().wall_s <= end_s else "its certificate has expired"

    def _unwanted(self, peer: NodeId) -> str | None:
        """Return the reason why there may be no link to a machine, as far as known now; None if there may."""
        member = self._replica.member(peer)
        if member is not None and member.state == "expelled":
            return "expelled"
        if peer in self._replica.members_now.left:
            return "left"
        return "this machine was expelled" if self._replica.me.state == "expelled" else None

    async def _run_membership_checks(self) -> None:
        """Apply membership changes to links: close those of expelled machines, and adapt those whose certificates
        expire.
        """
        changes = self._replica.changes({CERTIFICATE, EXPULSION, LEAVING, ROTATION})
        while True:
            for held in list(self._running):
                before, now = held.reduced, held.exchange.reduced
                held.reduced = now
                unwanted = self._unwanted(held.link.peer)
                if unwanted is not None:
                    held.link.close_nowait(unwanted)
                elif now and not before:
                    # This ends its channels; the next link starts with control records only.
                    held.link.close_nowait(now)
                elif before and not now:
                    await held.exchange.compare()
            self._scheduler.look()
            with trio.move_on_after(MEMBERSHIP_CHECK_S):
                await changes.receive()
