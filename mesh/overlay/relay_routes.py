"""Rules for circuits, the links through relays to machines that cannot be reached directly.

Pure; ``mesh.overlay.relay`` does the I/O. The machine that opens a circuit specifies the whole route. Routes are
computed from the newest presences: only over links that both ends list, only through machines with the relay
role, without loops, and over at most HOPS_MAX links. A relay accepts a request only over a direct link and
forwards it only over a direct link. So a circuit never runs inside another one, and no byte is sent more than
HOPS_MAX times. A relay limits circuits, requests and bytes, in total and per neighbour, whatever a neighbour
claims about the machines behind it. Only the bytes of the person whom it serves are not limited.

On battery a member relays only with ``relay_on_battery``, because relaying keeps the radio awake.

Source: decisions/0014; docs/internals/protocol.md, section 9.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from mesh.base.codec import Malformed
from mesh.base.crypto import digest
from mesh.base.names import NodeId
from mesh.base.ports import KEPT_S_MAX
from mesh.base.recent import RateLimit, put_newest
from mesh.link.messages import CIRCUIT_MESSAGES, HOPS_MAX, CircuitAnswer, CircuitOpen, CircuitRefused
from mesh.overlay.dial_policy import BackoffSchedule
from mesh.records.certificates import Certified
from mesh.records.kinds import Role
from mesh.records.presence import LIVE_PERIODS, SeenPresence, link_mark

CIRCUITS_MAX = 64
"""Maximum number of circuits that may run through or to this machine, not counting those it opened
itself; a further one is refused."""
CIRCUITS_A_PEER_MAX = 16
"""Maximum number of circuits that may run through or to this machine over one direct link; a further one is
refused."""
OPENS_A_MINUTE_MAX = 10
"""Maximum number of circuits that may be requested over one direct link per minute;
reconnecting does not reset the count."""
OPENS_WINDOW_S = 60.0
"""The time over which requests for circuits are counted."""

OPENERS_MAX = 1024
"""Maximum number of neighbours whose requests are counted; far more than a machine has."""

PEER_RATES = 2
"""Bandwidth for all capped circuits of one neighbour, as a multiple of one circuit's; beyond it the sender waits."""
TOTAL_RATES = 4
"""Bandwidth for all capped circuits together, as a multiple of one circuit's; beyond it the senders wait."""
SHARE_BURST_S = 0.25
"""Data that may be sent at once after a pause, as seconds of the bandwidth."""
IDLE_S = 120.0
"""Time for which a relay keeps a circuit without traffic; the inner link sends pings far more often."""
MESSAGE_BYTES_MAX = 4400
"""The largest request or answer for a circuit, in bytes; a longer one is malformed, and its channel is closed."""
ROUTES_MAX = 3
"""Maximum number of routes that are tried for one circuit."""
ROUND_TRIP_STEP_S = 0.010
"""Relays whose round trips lie within one such step count as equally near."""
FALSE_LINK_S = 60.0
"""Time for which a link is not used for routes after it proved not to exist, although presences list it."""
FALSE_LINKS_MAX = 256
"""Maximum number of links that are remembered as not existing; beyond that the oldest may be used for routes
again."""
APART_S = 3.0
"""Time that direct connections get to succeed before a circuit is opened."""
NEEDED_S = 0.3
"""Time that direct connections get if a command waits for the machine."""
REJECTED_S = 3.5
"""Pause after a machine has rejected a circuit for a link that is dead. Released versions do so until that link times
out, and quicker attempts would use up OPENS_A_MINUTE_MAX."""
OTHER_SIDE_S = 5.0
"""Extra time that the machine with the greater id waits before it opens a circuit, so that
the two do not open one each."""
ASKED_S = 120.0
"""Time for which a machine counts as needed after a command asked for it."""
ASKED_MAX = 64
"""Maximum number of needed machines that are remembered; beyond that the oldest is forgotten."""

Route = tuple[NodeId, ...]
"""The machines of a circuit: the one that opens it, the relays, and the destination."""


class RefusalReason(IntEnum):
    """Reasons for refusing a circuit."""

    MALFORMED = 1
    NESTED = 2
    TOO_OFTEN = 3
    NOT_A_MEMBER = 4
    NO_RELAY = 5
    NO_LINK = 6
    FULL = 7
    NO_HANDSHAKE = 8


WORDS: dict[int, str] = {
    RefusalReason.MALFORMED: "the request for a circuit is malformed",
    RefusalReason.NESTED: "a circuit cannot run inside another one",
    RefusalReason.TOO_OFTEN: "too many circuits were requested over this link",
    RefusalReason.NOT_A_MEMBER: "a machine on the route is not a member",
    RefusalReason.NO_RELAY: "a machine on the route does not relay",
    RefusalReason.NO_LINK: "a machine on the route has no direct link to the next one",
    RefusalReason.FULL: "a machine on the route has reached its limit for relaying",
    RefusalReason.NO_HANDSHAKE: "the destination refused the handshake",
}


# Choosing routes.


def choose_routes(
    me: NodeId,
    target: NodeId,
    presences: Mapping[NodeId, SeenPresence],
    linked: Collection[NodeId],
    relays: Collection[NodeId],
    now_s: float,
    false_links: Collection[tuple[NodeId, NodeId]] = (),
    round_trip_s: Callable[[NodeId], float] = lambda _: 0.0,
) -> list[Route]:
    """Find the shortest routes to a machine, those over the nearest relay first.

    Args:
        me: This machine.
        target: The machine to reach.
        presences: Each machine's newest presence.
        linked: The machines this one has a direct link to now.
        relays: Current members with the relay role.
        now_s: This machine's steady clock.
        false_links: Links that presences list, but that proved not to exist.
        round_trip_s: Returns the round trip to a machine in ``linked``.

    Returns:
        At most ROUTES_MAX routes, all of the same length and with at least one relay; empty if the presences show none.
    """

    def fresh(node: NodeId) -> bool:
        known = presences.get(node)
        return known is not None and now_s - known.at_s <= LIVE_PERIODS * known.presence.period_s

    between = [relay for relay in relays if relay not in (me, target) and fresh(relay)]
    if not fresh(target) or target == me:
        return []
    marks = {node: frozenset(presences[node].presence.links) for node in (*between, target)}

    def joined(one: NodeId, other: NodeId) -> bool:
        both = link_mark(one, other) in marks[one] and link_mark(other, one) in marks[other]
        return both and (one, other) not in false_links

    # Ordering by a hash spreads the circuits of many machines over the relays.
    between.sort(key=lambda relay: digest(me, target, relay, size=8, person=b"hivemesh-route"))
    first = [relay for relay in between if relay in linked and (me, relay) not in false_links]
    first.sort(key=lambda relay: round_trip_s(relay) // ROUND_TRIP_STEP_S)
    last = [relay for relay in between if joined(relay, target)]
    if not first or not last:
        return []
    found: list[Route] = []
    for ways in (_over_one(first, last), _over_two(first, last, joined), _over_three(first, last, between, joined)):
        for way in ways:
            found.append((me, *way, target))
            if len(found) == ROUTES_MAX:
                return found
        if found:
            break
    return found


def _over_one(first: list[NodeId], last: list[NodeId]) -> Iterator[Route]:
    return ((relay,) for relay in first if relay in last)


def _over_two(first: list[NodeId], last: list[NodeId], joined: Callable[[NodeId, NodeId], bool]) -> Iterator[Route]:
    return ((one, two) for one in first for two in last if one != two and joined(one, two))


def _over_three(
    first: list[NodeId], last: list[NodeId], between: list[NodeId], joined: Callable[[NodeId, NodeId], bool]
) -> Iterator[Route]:
    for one in first:
        for two in between:
            if two != one and joined(one, two):
                yield from ((one, two, three) for three in last if three not in (one, two) and joined(two, three))


def false_link(route: Route, refused: CircuitRefused) -> tuple[NodeId, NodeId] | None:
    """Determine the link to avoid after a refusal; None if the destination itself refused.

    A machine on the route may blame another one. That only excludes the routes over one link for a while.
    """
    if refused.at >= len(route) - 1:
        return None
    at = refused.at if refused.why == RefusalReason.NO_LINK else refused.at - 1
    return route[at], route[at + 1]


# When to open a circuit.


class RouteBook:
    """Decides to which machines a circuit should be opened, and remembers links that presences list although they do
    not exist.

    Args:
        me: This machine.
    """

    def __init__(self, me: NodeId) -> None:
        self._me = me
        self._apart_since_s: dict[NodeId, float] = {}
        self._asked_s: dict[NodeId, float] = {}
        self._tries = BackoffSchedule()
        self._false_links: dict[tuple[NodeId, NodeId], float] = {}

    def ask_for(self, node: NodeId, now_s: float) -> None:
        """Record that a link to this machine is needed now."""
        put_newest(self._asked_s, node, now_s, ASKED_MAX)
        self._tries.sighted(node, now_s)

    def asked(self, node: NodeId, now_s: float) -> bool:
        """Return whether a link to this machine was needed recently."""
        return now_s - self._asked_s.get(node, -ASKED_S) < ASKED_S

    def any_asked(self, now_s: float) -> bool:
        """Return whether a link to any machine was needed recently."""
        return any(self.asked(node, now_s) for node in self._asked_s)

    def due(self, apart: Iterable[NodeId], now_s: float) -> list[NodeId]:
        """Choose the machines to open a circuit to.

        Args:
            apart: The machines that this one needs a link to, but has none, not even a circuit. Others are
                forgotten.
            now_s: Steady clock.

        Returns:
            Those that direct connections had enough time to reach, and that no back-off applies to.
        """
        since = {node: self._apart_since_s.get(node, now_s) for node in apart}
        self._apart_since_s = since
        return [
            node
            for node, at_s in since.items()
            if now_s - at_s >= self._patience_s(node, now_s) and self._tries.may_dial(node, now_s)
        ]

    def wait_s(self, now_s: float) -> float:
        """Return in how many seconds the time for direct connections next ends for a machine."""
        left_s = (at_s + self._patience_s(node, now_s) - now_s for node, at_s in self._apart_since_s.items())
        return min((one for one in left_s if one > 0), default=float("inf"))

    def reset(self) -> None:
        """Forget all failures, because they happened on another network."""
        self._tries.reset()
        self._false_links.clear()

    def _patience_s(self, node: NodeId, now_s: float) -> float:
        if self.asked(node, now_s):
            return NEEDED_S
        return APART_S if self._me < node else APART_S + OTHER_SIDE_S

    def failed(self, node: NodeId, now_s: float, draw: float) -> None:
        """Record that no route to a machine worked; ``draw`` is a number in [0, 1)."""
        self._tries.failed(node, now_s, draw)

    def rejected(self, node: NodeId, now_s: float) -> None:
        """Record that a machine prefers a link which this one no longer has."""
        self._apart_since_s[node] = now_s + REJECTED_S

    def lived(self, node: NodeId, lived_s: float, now_s: float, draw: float) -> None:
        """Record the end of a circuit."""
        self._tries.lived(node, lived_s, now_s, draw)

    def disbelieve(self, link: tuple[NodeId, NodeId], now_s: float) -> None:
        """Exclude a link that proved not to exist from routes for FALSE_LINK_S."""
        put_newest(self._false_links, link, now_s + FALSE_LINK_S, FALSE_LINKS_MAX)

    def refused_since(self, link: tuple[NodeId, NodeId], since_s: float) -> bool:
        """Return whether an excluded link proved not to exist at or after a time."""
        return link in self._false_links and self._false_links[link] - FALSE_LINK_S >= since_s

    def disbelieved(self, now_s: float) -> frozenset[tuple[NodeId, NodeId]]:
        """Return the links that are excluded from routes now."""
        self._false_links = {link: until_s for link, until_s in self._false_links.items() if until_s > now_s}
        return frozenset(self._false_links)


# Limits of a relay.


class BandwidthShare:
    """Limits bytes to an even rate, by computing how long to wait before more may be sent."""

    def __init__(self) -> None:
        self._free_at_s = float("-inf")

    def take(self, size: int, bytes_s: int, now_s: float) -> float:
        """Reserve bandwidth for some bytes; returns the seconds to wait before sending them."""
        self._free_at_s = max(self._free_at_s, now_s - SHARE_BURST_S) + size / bytes_s
        return max(0.0, self._free_at_s - now_s)


@dataclass(slots=True)
class Circuit:
    """One circuit through or to this machine.

    Attributes:
        before: The neighbour that requested it.
        after: The neighbour it is forwarded to; None if it ends here.
        capped: True if the limits on bandwidth apply.
        is_kept: True if it outlasts gaps, in which it has no traffic.
    """

    number: int
    route: Route
    before: NodeId
    after: NodeId | None
    used_s: float
    capped: bool
    is_kept: bool = False
    share: BandwidthShare = field(default_factory=BandwidthShare)


@dataclass(frozen=True, slots=True)
class RelayState:
    """The relay's state when a circuit is requested.

    Attributes:
        linked: The machines it has a direct link to.
        current: Returns whether a machine is a member now, neither expelled nor expired.
        relays: Returns whether this machine relays, by its role and its settings.
        uncapped: Returns whether a machine is free of the limits on bandwidth.
    """

    linked: Collection[NodeId]
    current: Callable[[NodeId], bool]
    relays: bool
    uncapped: Callable[[NodeId], bool] = lambda _: False


def is_uncapped(certificates: Mapping[NodeId, Certified], me: NodeId, node: NodeId) -> bool:
    """Return whether a machine belongs to this one's owner, or to the person who invited this one only to relay."""
    own, other = certificates.get(me), certificates.get(node)
    if own is None or other is None:
        return False
    inviter = certificates.get(NodeId(own.issuer), own) if own.roles == Role.RELAY else own
    return other.owner in (own.owner, inviter.owner)


class RelayTable:
    """The circuits through and to this machine, with their limits.

    Args:
        me: This machine.
    """

    def __init__(self, me: NodeId) -> None:
        self._me = me
        self._next = 1
        self.circuits: dict[int, Circuit] = {}
        self._opens = RateLimit(OPENS_A_MINUTE_MAX, OPENS_WINDOW_S, OPENERS_MAX)
        self._peer_shares: dict[NodeId, BandwidthShare] = {}
        self._share = BandwidthShare()

    def admit(
        self, opened: CircuitOpen, peer: NodeId, around: RelayState, now_s: float, *, direct: bool
    ) -> Circuit | RefusalReason:
        """Check a request for a circuit. Its fields have valid types and sizes; everything else is untrusted.

        Args:
            opened: The request.
            peer: The sender, authenticated by its link.
            around: This machine's state.
            now_s: Steady clock.
            direct: True if that link is a direct one, not a circuit.

        Returns:
            The circuit, which counts towards the limits until :meth:`close`; or the reason for refusing it.
        """
        if not direct:
            return RefusalReason.NESTED
        route: Route = tuple(NodeId(node) for node in opened.route)
        if not _is_sound(route, opened.at, self._me, peer):
            return RefusalReason.MALFORMED
        if not self._opens.take(peer, now_s):
            return RefusalReason.TOO_OFTEN
        if not all(around.current(node) for node in route if node != self._me):
            return RefusalReason.NOT_A_MEMBER
        after = route[opened.at + 1] if opened.at + 1 < len(route) else None
        if after is not None and not around.relays:
            return RefusalReason.NO_RELAY
        if after is not None and after not in around.linked:
            return RefusalReason.NO_LINK
        if len(self.circuits) >= CIRCUITS_MAX or max(self._count(peer), self._count(after)) >= CIRCUITS_A_PEER_MAX:
            return RefusalReason.FULL
        # The whole route counts, because a neighbour can name any machine as the one before it.
        capped = not all(around.uncapped(node) for node in route if node != self._me)
        circuit = Circuit(self._next, route, peer, after, now_s, capped)
        self._next += 1
        self.circuits[circuit.number] = circuit
        return circuit

    def _count(self, peer: NodeId | None) -> int:
        if peer is None:
            return 0
        return sum(peer in (circuit.before, circuit.after) for circuit in self.circuits.values())

    def passes(self, circuit: Circuit, source: NodeId, size: int, bytes_s: int, now_s: float) -> float:
        """Reserve bandwidth for bytes that a neighbour sent.

        Args:
            circuit: The circuit.
            source: The neighbour that sent them; its limit applies.
            size: Number of bytes.
            bytes_s: Bandwidth of one capped circuit, both directions together.
            now_s: Steady clock.

        Returns:
            Seconds to wait before forwarding them.
        """
        circuit.used_s = now_s
        if not circuit.capped:
            return 0.0
        return max(
            circuit.share.take(size, bytes_s, now_s),
            self._peer_shares.setdefault(source, BandwidthShare()).take(size, PEER_RATES * bytes_s, now_s),
            self._share.take(size, TOTAL_RATES * bytes_s, now_s),
        )

    def close(self, circuit: Circuit) -> None:
        """Remove a circuit; does nothing if it was already removed."""
        self.circuits.pop(circuit.number, None)

    def overdue(self, around: RelayState, now_s: float) -> list[tuple[Circuit, str]]:
        """Find the circuits to close: without traffic, with a machine that is no longer a member, or after relaying was
        switched off.

        For a circuit that ends here only the membership is checked, since its inner link detects the rest.

        Returns:
            Each circuit with the reason, as shown to the user.
        """
        found: list[tuple[Circuit, str]] = []
        for circuit in self.circuits.values():
            if not all(around.current(node) for node in circuit.route if node != self._me):
                found.append((circuit, WORDS[RefusalReason.NOT_A_MEMBER]))
            elif circuit.after is not None and not around.relays:
                found.append((circuit, WORDS[RefusalReason.NO_RELAY]))
            elif circuit.after is not None and now_s - circuit.used_s >= (KEPT_S_MAX if circuit.is_kept else IDLE_S):
                found.append((circuit, "there was no traffic for two minutes"))
        busy = {peer for circuit in self.circuits.values() for peer in (circuit.before, circuit.after)}
        self._peer_shares = {peer: share for peer, share in self._peer_shares.items() if peer in busy}

        return found


def _is_sound(route: Route, at: int, me: NodeId, peer: NodeId) -> bool:
    """Return whether a route is valid: two links or more, without loops, and with this machine and its neighbour at the
    stated positions.
    """
    return (
        3 <= len(route) <= HOPS_MAX + 1
        and 1 <= at < len(route)
        and len(set(route)) == len(route)
        and route[at] == me
        and route[at - 1] == peer
    )


def read_open_untrusted(data: bytes) -> CircuitOpen:
    """Decode the request for a circuit.

    Raises:
        Malformed: The message is not a request for a circuit.
    """
    message = CIRCUIT_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
    if not isinstance(message, CircuitOpen):
        raise Malformed("not a request for a circuit")
    return message


def read_answer_untrusted(data: bytes) -> CircuitAnswer | CircuitRefused:
    """Decode the answer to a request for a circuit.

    Raises:
        Malformed: The message is neither an answer nor a refusal.
    """
    message = CIRCUIT_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
    if not isinstance(message, (CircuitAnswer, CircuitRefused)):
        raise Malformed("not an answer to a request for a circuit")
    return message
