"""Connects to other machines: selected members, machines announced on the local network, and addresses given by the
user.

The handshake alone determines which machine has answered. Each new link is passed to ``keep``. Addresses that
another machine sent are tried carefully: never those with a different meaning on this machine, and rarely
while no key was proved there.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import Protocol

import trio

from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import MeshError, OurFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Member
from mesh.base.recent import put_newest
from mesh.link.connector import NOT_TRIED
from mesh.link.dial import ADDRESSES_MAX, HandshakeInitiator, run_dial
from mesh.link.handshake import HandshakeRefused
from mesh.link.link import Link
from mesh.link.ticks import next_tick
from mesh.overlay.dial_policy import (
    ADDRESS_BACKOFF_S_MAX,
    ADDRESS_BACKOFF_S_MIN,
    MOVED,
    NOT_YOURS,
    ONLY_THERE,
    PAUSED,
    UNPROVED_A_S_MAX,
    UNPROVED_BURST,
    BackoffSchedule,
    TokenBucket,
    dialable,
)
from mesh.overlay.faster_path import TimedInitiator, time_to_beat_s
from mesh.overlay.held_link import HeldLink
from mesh.overlay.peer_selection import (
    Neighbour,
    OtherMember,
    choose,
    full_reason,
    named_untrusted,
    shortlist,
    spread,
    surplus,
    with_room,
)
from mesh.records.presence import links_stated
from mesh.replica import store
from mesh.replica.replica import Replica

DIALS_AT_ONCE_MAX = 8
"""Maximum number of connection attempts at a time; further ones wait for the next check, at most a second later."""
KEYS_A_DIAL_MAX = 8
"""Maximum number of network keys that are tried in one attempt, newest first; the next
attempt continues with older ones."""
WANTED_S = 30.0
"""Time for which a machine counts as needed after a command asked for it: the limits do not apply
to it, and its link is kept."""
URGENT_S = 30.0
"""Shortest time between two attempts that ignore the pauses of an own machine's addresses, for a command."""
STALLED_S = 2.0
"""Age from which a running attempt gives way to such an attempt."""
RESTART_S = 300.0
"""Time after the loss of an own relay in which it is tried every second or two. A machine behind a NAT cannot be told
that the relay is back, and nobody reaches it until it connects again."""
FULL_S_MIN = 5.0
"""Upper limit of the first pause after a machine had no room for a link."""
FULL_S_MAX = 300.0
"""The greatest value that the limit in FULL_S_MIN can reach by doubling, while machines keep having no room. It also
limits the pause for connecting to any machine, which applies once CHOSEN_LINKS_MIN links exist."""
CHOSEN_LINKS_MIN = 2
"""With this many links, a refusal for lack of room makes this machine pause connecting to all others too."""
LOOK_S = 1.0
"""Interval at which the node checks whom to connect to, unless something triggers it earlier."""
SIGHTED_MAX = 256
"""Maximum number of machines announced on the local network that are remembered; beyond that
the first one is forgotten."""

log = logging.getLogger(__name__)


class Initiators(Protocol):
    """Makes the initiating side of handshakes; provided by ``node.app``."""

    def __call__(self, expected: NodeId | None, older: int) -> HandshakeInitiator:
        """Start a handshake that accepts only the expected machine, or any member if None.

        ``older`` selects a network key, 0 for the newest.
        """
        ...


@dataclass(slots=True)
class _Wanted:
    """A connection that a caller waits for."""

    addresses: Sequence[str]
    expected: NodeId
    over: trio.Event
    link: Link | None = None
    fault: MeshError | None = None


class DialScheduler:
    """Opens the links that this machine should have.

    Args:
        replica: This machine's copy of the records.
        database: The open ``mesh.db``, which stores the addresses where keys were proved.
        initiators: Makes the initiating side of handshakes.
        read_clock: Reads both clocks.
        draw: Returns a random number in [0, 1).
        gates: Returns how many network keys there are to try.
        loopback: True if other machines' loopback addresses are on this host.
        links: The existing links.
        keep: Registers a new link, and returns when it has ended.
    """

    def __init__(
        self,
        replica: Replica,
        database: Database,
        initiators: Initiators,
        read_clock: Callable[[], Now],
        draw: Callable[[], float],
        *,
        gates: Callable[[], int],
        loopback: bool,
        links: Mapping[NodeId, HeldLink],
        keep: Callable[[Link], Awaitable[None]],
    ) -> None:
        self._replica = replica
        self._me = replica.me.node
        self._database = database
        self._initiators = initiators
        self._read_clock = read_clock
        self._draw = draw
        self._gates = gates
        self._loopback = loopback
        self._older: dict[NodeId, int] = {}
        self._links = links
        self._keep = keep
        now_s = read_clock().steady_s
        self._members = BackoffSchedule()
        self._sightings = BackoffSchedule(backoff_s_min=ADDRESS_BACKOFF_S_MIN, backoff_s_max=ADDRESS_BACKOFF_S_MAX)
        self._unproved = BackoffSchedule(backoff_s_min=ADDRESS_BACKOFF_S_MIN, backoff_s_max=ADDRESS_BACKOFF_S_MAX)
        self._allowance = TokenBucket(UNPROVED_BURST, UNPROVED_A_S_MAX, now_s)
        self._full = BackoffSchedule(backoff_s_min=FULL_S_MIN, backoff_s_max=FULL_S_MAX)
        self._named: list[NodeId] = []
        self._became: dict[NodeId, NodeId] = {}
        self._wanted_until_s: dict[NodeId, float] = {}
        self._proved: dict[NodeId, list[str]] = {}
        self._seed = (
            int(draw() * 2**32) << 96 | int(draw() * 2**32) << 64 | int(draw() * 2**32) << 32 | int(draw() * 2**32)
        )
        self._order: tuple[Sequence[NodeId], dict[NodeId, None]] = ((), {})
        self._connecting: set[object] = set()
        self._attempts: dict[object, tuple[trio.CancelScope, float]] = {}
        self._lost_relays_s: dict[NodeId, float] = {}
        self._urged_s: dict[NodeId, float] = {}
        self._urgent: set[NodeId | None] = set()
        self._sighted: dict[str, tuple[str, ...]] = {}
        self.failures: dict[NodeId, MeshError] = {}
        """Why the last attempt to connect to a member failed, until there is a link to it."""
        self._look_now = trio.Event()
        self._want, self._wanted = trio.open_memory_channel[_Wanted](0)

    async def run(self) -> None:
        """Connect to machines until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_wanted, nursery)
            await self._run_looking(nursery)

    def look(self) -> None:
        """Check at once to which machines to connect, because members or links have changed."""
        self._look_now.set()

    def lived(self, node: NodeId, lived_s: float, reason: str) -> None:
        """Record how long a link to a machine lived, and why it ended."""
        if reason == MOVED:
            return
        now_s = self._read_clock().steady_s
        named = named_untrusted(reason)
        if named is None:
            self._members.lived(node, lived_s, now_s, self._draw())
            self._full.lived(None, lived_s, now_s, self._draw())
            return
        for what in (node, None):
            self._full.failed(what, now_s, self._draw())
        self._named = named
        for other in named:
            self._members.sighted(other, now_s)

    def lost(self, node: NodeId, reason: str) -> None:
        """Record the end of a link that this machine had opened; an own relay is expected back soon."""
        member = self._replica.member(node)
        if member and member.mine and "relay" in member.roles and reason != MOVED and named_untrusted(reason) is None:
            self._lost_relays_s[node] = self._read_clock().steady_s

    def regained(self, node: NodeId) -> bool:
        """Record a new direct link; returns whether it is to a relay that was lost."""
        return self._lost_relays_s.pop(node, None) is not None

    async def remember(self, node: NodeId, address: str) -> None:
        """Store an address where a machine has proved its key; it is tried first from now on."""
        self._unproved.proved(address)
        self._proved.pop(node, None)
        now_ms = self._read_clock().wall_ms
        try:
            await self._database.write(store.note_address, node, address, now_ms)
        except OurFault as fault:
            log.warning("the address of a machine could not be stored: %s", fault.message)

    def look_for(self, node: NodeId) -> None:
        """Connect to a machine soon, because a command needs it."""
        now_s = self._read_clock().steady_s
        self._wanted_until_s = {n: until_s for n, until_s in self._wanted_until_s.items() if until_s > now_s}
        self._wanted_until_s[node] = now_s + WANTED_S
        member = self._replica.member(node)
        if member is not None and member.mine and now_s - self._urged_s.get(node, -URGENT_S) >= URGENT_S:
            self._urged_s[node] = now_s
            self._urgent.add(node)
            scope, since_s = self._attempts.get(node, (None, now_s))
            if scope is not None and now_s - since_s >= STALLED_S:
                scope.cancel()
        for needed in (node, *self._lost_relays_s):
            self._members.sighted(needed, now_s)
        self._look_now.set()

    def network_changed(self) -> None:
        """Connect to all machines anew: pauses, failures and running attempts belong to the former network."""
        for schedule in (self._members, self._sightings, self._unproved):
            schedule.reset()
        self.failures.clear()
        for scope, _ in self._attempts.values():
            scope.cancel()
        self._look_now.set()

    def sighted(self, instance: str, addresses: tuple[str, ...]) -> None:
        """Record an announcement on the local network that carries this mesh's tag; an empty tuple removes it."""
        if addresses:
            put_newest(self._sighted, instance, addresses, SIGHTED_MAX)
            self._sightings.announced(addresses, self._read_clock().steady_s)
            self._look_now.set()
        else:
            self._sighted.pop(instance, None)

    async def connect(self, addresses: Sequence[str], expected: NodeId) -> Link:
        """Connect now to addresses that the user gave.

        Raises:
            Unreachable, Refused: The expected machine did not answer at any of them.
        """
        wanted = _Wanted(addresses, expected, trio.Event())
        await self._want.send(wanted)
        await wanted.over.wait()
        if wanted.fault is not None:
            raise wanted.fault
        assert wanted.link is not None
        return wanted.link

    async def try_local_path(self, nursery: trio.Nursery, present: Link) -> None:
        """Dial the local addresses of a machine that is linked by another way, and keep a clearly faster link."""
        peer = present.peer
        known = self._addresses_of(peer, self._read_clock().steady_s)
        local = [address for address in known if dialable(address, loopback=False, public=False)]
        others = [address for address in local if address != present.remote]
        # The announcement also measures the round trip, which is another one on this network.
        if not others or not await present.announce_switch():
            return
        to_beat_s = time_to_beat_s((present.rtt_ms or 0) / 1000)
        if to_beat_s <= 0:
            return

        def initiator() -> TimedInitiator:
            return TimedInitiator(self._initiators(peer, 0), 2 * to_beat_s)  # TCP takes one round trip before.

        dial = partial(run_dial, others, initiator, clock=self._read_clock, policy=self._policy_for(peer))
        try:
            link = await nursery.start(dial)
        except MeshError as fault:
            log.debug("no faster path at %s: %s", ", ".join(others), fault.message)
        else:
            nursery.start_soon(self._keep, link)

    async def _run_wanted(self, nursery: trio.Nursery) -> None:
        async for wanted in self._wanted:
            nursery.start_soon(self._connect, nursery, wanted)

    async def _connect(self, nursery: trio.Nursery, wanted: _Wanted) -> None:
        try:
            # Addresses from the user are not restricted by the address policy.
            wanted.link = await self._dial(nursery, wanted.addresses, wanted.expected, None)
        except MeshError as fault:
            wanted.fault = fault
        else:
            nursery.start_soon(self._keep, wanted.link)
        finally:
            wanted.over.set()

    async def _dial(
        self, nursery: trio.Nursery, addresses: Sequence[str], expected: NodeId | None, policy: _MachinePolicy | None
    ) -> Link:
        """Connect with the newest network key, then with older ones if the peer does not accept it: it may have been
        off for long.
        """
        first = self._older.pop(expected, 0) if expected is not None else 0
        for older in range(first, first + KEYS_A_DIAL_MAX):
            initiator = partial(self._initiators, expected, older)
            try:
                link: Link = await nursery.start(
                    partial(run_dial, addresses, initiator, clock=self._read_clock, policy=policy)
                )
            except Refused as refused:
                if refused.reason != "not_let_in" or older + 1 >= self._gates():
                    raise
                silence = refused
            else:
                return link
        if expected is not None:
            self._older[expected] = first + KEYS_A_DIAL_MAX  # The next attempt continues where this one stopped.
        raise silence

    async def _take_proof(self, error: MeshError) -> None:
        """Store the signed record with which a peer proved that this machine was expelled or its key replaced, so that
        the reason is known here even without a link.
        """
        if isinstance(error, HandshakeRefused) and error.proof:
            try:
                await self._replica.take_untrusted([error.proof], error.peer)
            except OurFault as fault:
                log.error("the record that excludes this machine could not be stored: %s", fault.message)

    async def _run_looking(self, nursery: trio.Nursery) -> None:
        while True:
            self._look_now = trio.Event()
            now_s = self._read_clock().steady_s
            members = self._current()
            links = self._neighbours(now_s)
            self._let_go(members, links)
            candidates = self._candidates(members, links, now_s)
            settled = not candidates and self._is_settled(members, links)
            for what, addresses, expected in candidates:
                if len(self._connecting) >= DIALS_AT_ONCE_MAX:
                    break
                if what not in self._connecting:  # After a restart, a machine is announced twice for a while.
                    self._connecting.add(what)
                    nursery.start_soon(self._attempt, nursery, what, addresses, expected)
            with trio.move_on_at(float("inf") if settled else next_tick(LOOK_S)):
                await self._look_now.wait()

    def _current(self) -> Sequence[NodeId]:
        """List the members that may be linked to, ascending; one with an expired certificate may still sync control
        records.
        """
        ids = self._replica.member_ids()
        # Leave out old keys of a machine that has already connected with a newer one, even if the rotation record is
        # still missing.
        old = {node for node, became in self._became.items() if became in self._links}
        return [node for node in ids if node not in old] if old else ids

    def _member(self, node: NodeId) -> Member:
        member = self._replica.member(node)
        assert member is not None, "a current member has a certificate"
        return member

    def _in_order(self, members: Sequence[NodeId]) -> Collection[NodeId]:
        """Return the members in the random order in which this machine tries them."""
        if self._order[0] is not members and self._order[0] != members:
            self._order = (members, dict.fromkeys(spread(members, self._seed)))
        return self._order[1].keys()

    def _shortlist(self, members: Sequence[NodeId], facts: Callable[[NodeId], OtherMember]) -> list[OtherMember]:
        """List the members that matter for the selection; those that a machine without room has named come first."""
        order = self._in_order(members)
        dialling = sorted(NodeId(what) for what in self._connecting if isinstance(what, bytes))
        involved = [node for node in dict.fromkeys((*self._links, *self._wanted_until_s, *dialling)) if node in order]
        return shortlist(
            self._me, members, chain((node for node in self._named if node in order), order), involved, facts
        )

    def _neighbours(self, now_s: float) -> dict[NodeId, Neighbour]:
        return {
            node: Neighbour(
                held.address is not None,
                held.link.busy or self._wanted_until_s.get(node, now_s) > now_s,
                now_s - held.since.steady_s,
                links_stated(self._replica.heard, node),
            )
            for node, held in self._links.items()
            if held.is_direct
        }

    def _let_go(self, members: Sequence[NodeId], links: Mapping[NodeId, Neighbour]) -> None:
        for node in surplus(self._me, members, links):
            self._links[node].link.close_nowait(self.refusal(node))

    def refusal(self, asking: NodeId) -> str:
        """Make the reason for refusing a link for lack of room, with the ids of machines that have room."""
        now_s = self._read_clock().steady_s
        others = self._shortlist(self._current(), lambda node: self._facts(node, now_s))
        return full_reason(with_room(others, asking, self._links))

    def _facts(self, node: NodeId, now_s: float) -> OtherMember:
        """Gather what the selection needs to know of a member that is due."""
        reachable = bool(self._addresses_of(node, now_s))
        return OtherMember(
            node,
            reachable,
            True,
            reachable and self._member(node).state == "live",
            links_stated(self._replica.heard, node),
        )

    def _others(self, members: Sequence[NodeId], now_s: float) -> list[OtherMember]:
        """List members in the order in which this machine tries them; of one that is not due, nothing else matters."""
        crowded = sum(held.is_direct for held in self._links.values()) >= CHOSEN_LINKS_MIN and not self._full.may_dial(
            None, now_s
        )

        def facts(node: NodeId) -> OtherMember:
            return (
                self._facts(node, now_s)
                if self._is_due(node, now_s, crowded=crowded)
                else OtherMember(node, False, False, False, 0)
            )

        return self._shortlist(members, facts)

    def _is_due(self, node: NodeId, now_s: float, *, crowded: bool) -> bool:
        if not self._members.may_dial(node, now_s):
            return False
        return node in self._wanted_until_s or (not crowded and self._full.may_dial(node, now_s))

    def _wanted_now(self) -> set[NodeId]:
        now_s = self._read_clock().steady_s
        return {node for node, until_s in self._wanted_until_s.items() if until_s > now_s}

    def _candidates(
        self, members: Sequence[NodeId], links: Mapping[NodeId, Neighbour], now_s: float
    ) -> list[tuple[object, tuple[str, ...], NodeId | None]]:
        """List what to connect to now: selected members first, then announcements on the local network without a known
        machine.
        """
        # A direct link would replace a circuit, and so end the command that it was wanted for.
        wanted = {node for node in self._wanted_now() if node not in self._links or not self._links[node].link.busy}
        chosen = choose(self._me, self._others(members, now_s), links, self._connecting, wanted)
        found: list[tuple[object, tuple[str, ...], NodeId | None]] = [
            (node, self._addresses_of(node, now_s), node) for node in chosen
        ]
        for addresses in self._unknown_sightings(members, links):
            if addresses not in self._connecting and self._sightings.may_dial(addresses, now_s):
                found.append((addresses, addresses, None))
        return found

    def _unknown_sightings(self, members: Sequence[NodeId], links: Mapping[NodeId, Neighbour]) -> list[tuple[str, ...]]:
        """List the announcements on the local network that do not belong to a linked machine."""
        linked = [self._member(node) for node in links if self._sighted and node in self._in_order(members)]
        proved = {held.address for held in self._links.values()} | {
            address for member in linked for address in member.addresses
        }
        return [addresses for addresses in self._sighted.values() if proved.isdisjoint(addresses)]

    def _is_settled(self, members: Sequence[NodeId], links: Mapping[NodeId, Neighbour]) -> bool:
        """Return whether no link is missing, even if every machine could be reached now; then only a change calls for
        another look.
        """
        reachable = self._shortlist(
            members, lambda node: OtherMember(node, dialable=True, due=True, live=True, links=0)
        )
        missing = choose(self._me, reachable, links, (), self._wanted_now())
        return not (missing or self._unknown_sightings(members, links))

    def _addresses_of(self, node: NodeId, now_s: float) -> tuple[str, ...]:
        return tuple(address for address, why in self.judge_addresses(node, now_s).items() if not why)[:ADDRESSES_MAX]

    def judge_addresses(self, node: NodeId, now_s: float) -> dict[str, str]:
        """Return a member's addresses, the likeliest first, each with the reason why it is not tried, or empty."""
        proved, published = self._known_of(node)
        public = bool(published) and self._member(node).mine
        found = dict.fromkeys((*proved[:2], *published, *proved[2:]), "")
        for address in found.keys() - proved:
            if not dialable(address, loopback=self._loopback, public=public):
                found[address] = NOT_YOURS if dialable(address, loopback=self._loopback) else ONLY_THERE
            elif node not in self._urgent and not self._unproved.may_dial(address, now_s):
                found[address] = PAUSED
        return found

    def _known_of(self, node: NodeId) -> tuple[list[str], list[str]]:
        """Return the addresses where a machine proved its key, and those it published, its earlier keys included."""
        proved, stated = list[str](), list[str]()
        for key in self._replica.members_now.lineage_of(node):
            heard = self._replica.heard.get(key)
            proved += self._proved_of(key)
            stated += [] if heard is None else heard.presence.addresses
        return proved, stated

    def _proved_of(self, node: NodeId) -> list[str]:
        if node not in self._proved:
            self._proved[node] = store.addresses(self._database.reader, node)
        return self._proved[node]

    async def _attempt(
        self, nursery: trio.Nursery, what: object, addresses: tuple[str, ...], expected: NodeId | None
    ) -> None:
        link = None
        with trio.CancelScope() as scope:
            self._attempts[what] = scope, self._read_clock().steady_s
            link = await self._try(nursery, what, addresses, expected)
        del self._attempts[what]
        self._connecting.discard(what)
        if scope.cancelled_caught:
            self._look_now.set()
        if link is not None:
            # In this task: before another one began, the machine would be dialled again, and that link end this one.
            await self._keep(link)

    async def _try(
        self, nursery: trio.Nursery, what: object, addresses: tuple[str, ...], expected: NodeId | None
    ) -> Link | None:
        schedule = self._sightings if expected is None else self._members
        policy = self._policy_for(expected)
        self._urgent.discard(expected)
        try:
            link = await self._dial(nursery, addresses, expected, policy)
        except MeshError as error:
            log.debug("dialling %s failed: %s", ", ".join(addresses), error.message)
            if expected is not None and (error.reason != NOT_TRIED or expected not in self.failures):
                self.failures[expected] = error.with_traceback(None)
            await self._take_proof(error)
            now_s = self._read_clock().steady_s
            lost_s = None if expected is None else self._lost_relays_s.get(expected)
            if lost_s is not None and now_s - lost_s < RESTART_S and isinstance(error, Unreachable):
                schedule.pause(what, now_s + LOOK_S * (0.5 + self._draw()))
            else:
                schedule.failed(what, now_s, self._draw())
            return None
        if expected is not None and link.peer != expected:
            self._became[expected] = link.peer
        if link.peer != expected:
            schedule.failed(what, self._read_clock().steady_s, self._draw())
        return link

    def _policy_for(self, expected: NodeId | None) -> _MachinePolicy:
        """Make the address policy for one machine.

        Announced addresses were already checked when the announcement arrived.
        """
        member = None if expected is None else self._replica.member(expected)
        proved = frozenset() if member is None else frozenset(self._known_of(member.node)[0])
        public = member is not None and member.mine
        return _MachinePolicy(
            self._unproved,
            self._allowance,
            self._read_clock,
            self._draw,
            proved,
            self._loopback,
            public,
            expected is None,
            expected in self._urgent,
        )


@dataclass(frozen=True, slots=True)
class _MachinePolicy:
    """The address policy for one attempt to connect to a machine; implements ``mesh.link.connector.AddressPolicy``.

    An address that was allowed once stays allowed in this attempt, so that it is also tried with older network keys.
    """

    unproved: BackoffSchedule
    allowance: TokenBucket
    read_clock: Callable[[], Now]
    draw: Callable[[], float]
    proved: frozenset[str]
    loopback: bool
    public: bool
    judged: bool
    urgent: bool = False
    begun: set[str] = field(default_factory=set)

    def allows(self, address: str, given: str) -> bool:
        if address in self.proved:
            return True
        now_s = self.read_clock().steady_s
        is_proved = given in self.proved
        sound = self.judged or dialable(address, loopback=self.loopback, public=self.public or is_proved)
        due = (
            self.urgent
            or (is_proved and self.public)
            or address in self.begun
            or self.unproved.may_dial(address, now_s)
        )
        if not (sound and due and self.allowance.take(now_s)):
            return False
        self.begun.add(address)
        return True

    def allows_proxy(self, given: str) -> bool:
        return self.public or given in self.proved

    def failed(self, address: str) -> None:
        if address not in self.proved:
            self.unproved.failed(address, self.read_clock().steady_s, self.draw())
