"""Circuits through relays: opens them, accepts them, and forwards those of other machines.

``mesh.overlay.relay_routes`` chooses the routes and decides what to forward. The two endpoints run the handshake and an
ordinary link inside the circuit, so everything above a link works unchanged. A relay buffers at most the windows of the
two channels it connects, forwards data within its bandwidth limits, and knows only the route, sizes and times.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Protocol

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId, suffix
from mesh.base.ports import Channel, Incoming
from mesh.link.channel import LinkChannel
from mesh.link.dial import HandshakeInitiator
from mesh.link.handshake import Responder
from mesh.link.link import Link, confirm_link, run_link
from mesh.link.messages import CIRCUIT_MESSAGES, CIRCUIT_PURPOSE, CircuitAnswer, CircuitOpen, CircuitRefused
from mesh.link.ticks import next_tick
from mesh.overlay.dial_policy import MOVED
from mesh.overlay.faster_path import AGAIN_S, LostTrial, TimedInitiator, time_to_beat_s
from mesh.overlay.held_link import HeldLink
from mesh.overlay.peer_selection import DEGREE_MAX
from mesh.overlay.relay_routes import (
    ASKED_S,
    ROUTES_MAX,
    WORDS,
    Circuit,
    RefusalReason,
    RelayState,
    RelayTable,
    Route,
    RouteBook,
    choose_routes,
    false_link,
    is_uncapped,
    read_answer_untrusted,
    read_open_untrusted,
)
from mesh.overlay.relay_transport import CircuitPipe
from mesh.records.kinds import CERTIFICATE, EXPULSION, Role
from mesh.records.presence import states_link
from mesh.replica.replica import Replica

LARGE_S = 60.0
"""Time after which the members of a large mesh are counted again, since certificates may have expired."""
LOOK_S = 1.0
"""Interval at which this machine checks to which machines it should open a circuit."""
HURRY_S = 3.0
"""Time after a change of network in which routes are looked for every HURRY_LOOK_S, while links and presences return.
"""
HURRY_LOOK_S = 0.1
WATCH_S = 10.0
"""Interval at which this machine checks which circuits must be closed, unless a change of
records triggers it earlier."""
TRIAL_S = 20.0
"""Interval at which one route is tried that may be faster than that of an open circuit."""
OPEN_S = 10.0
"""Time limit for opening a circuit over one route, handshake included."""
OPENING_MAX = 4
"""Maximum number of circuits that are opened at a time; others wait for the next check."""
ASKING_MAX = 64
"""Maximum number of circuit requests from neighbours that may wait; a further one is closed without an answer."""
CIRCUIT_MESH_MAX = 12
"""In a mesh of up to this many machines, circuits are opened to all that cannot be reached directly; in a larger one
only to those that are needed."""

log = logging.getLogger(__name__)


class RelaySettings(Protocol):
    """This machine's current settings for relaying."""

    def relays(self) -> bool:
        """Return whether it may relay."""
        ...

    def relay_bytes_s(self) -> int:
        """Return the bandwidth of one capped circuit."""
        ...


class RouteRefused(Unreachable):
    """A machine on the route, or the one at its end, refuses this circuit."""

    kind = "circuit_refused"


class RelayService:
    """Opens, accepts and forwards the circuits of this machine.

    Args:
        replica: This machine's copy of the records.
        initiators: Makes the initiating side of a handshake with a given machine.
        responders: Makes the accepting side of a handshake.
        read_clock: Reads both clocks.
        draw: Returns a random number in [0, 1).
        settings: Whether and how fast this machine relays.
        links: The existing links.
        keep: Registers a new link with the relays it goes through, and returns when it has ended.
    """

    def __init__(
        self,
        replica: Replica,
        initiators: Callable[[NodeId | None], HandshakeInitiator],
        responders: Callable[[], Responder],
        read_clock: Callable[[], Now],
        draw: Callable[[], float],
        settings: RelaySettings,
        links: Mapping[NodeId, HeldLink],
        keep: Callable[[Link, Route], Awaitable[None]],
    ) -> None:
        self._replica = replica
        self._me = replica.me.node
        self._initiators = initiators
        self._responders = responders
        self._read_clock = read_clock
        self._draw = draw
        self._settings = settings
        self._links = links
        self._keep = keep
        self._openings = RouteBook(self._me)
        self._opening: set[NodeId] = set()
        self._look_now = trio.Event()
        self._hurry_until_s = 0.0
        self._large_in, self._large_until_s = replica.members_now, 0.0
        self.relay = RelayTable(self._me)
        self._ends: dict[int, Callable[[str], None]] = {}
        self._ask, self._asking = trio.open_memory_channel[tuple[Incoming, bool]](ASKING_MAX)

    async def run(self) -> None:
        """Open, accept and forward circuits until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_openings, nursery)
            nursery.start_soon(self._run_trials, nursery)
            nursery.start_soon(self._run_watch)
            nursery.start_soon(self._run_news)
            async for incoming, direct in self._asking:
                nursery.start_soon(self._serve, incoming, direct)

    def look_for(self, node: NodeId) -> None:
        """Record that a link to this machine is needed now."""
        if not self._openings.asked(node, self._now_s()):
            self._look_now.set()
        self._openings.ask_for(node, self._now_s())

    def network_changed(self) -> None:
        """Open circuits without pauses, because this machine's network has changed or its relay is back."""
        self._openings.reset()
        self._hurry_until_s = self._now_s() + HURRY_S
        self._look_now.set()

    def take_nowait(self, incoming: Incoming, *, direct: bool) -> None:
        """Queue a circuit request from a neighbour. ``direct`` is False if the request arrived over a circuit.

        Raises:
            trio.WouldBlock: ASKING_MAX requests are waiting already.
        """
        self._ask.send_nowait((incoming, direct))

    def _now_s(self) -> float:
        return self._read_clock().steady_s

    def _direct(self) -> set[NodeId]:
        return {node for node, held in self._links.items() if not held.via}

    def _around(self) -> RelayState:
        def current(node: NodeId) -> bool:
            member = self._replica.member(node)
            return member is not None and member.state not in ("expelled", "expired")

        uncapped = partial(is_uncapped, self._replica.members_now.certificates, self._me)
        return RelayState(self._direct(), current, self._settings.relays() and self._replica.may(Role.RELAY), uncapped)

    def _is_bulk(self, route: Route) -> bool:
        """Return whether a circuit gets the large windows that a long, fast line needs.

        They take memory, so other people's circuits do not.
        """
        certificates = self._replica.members_now.certificates
        return all(is_uncapped(certificates, self._me, end) for end in (route[0], route[-1]) if end != self._me)

    # Opening circuits.

    async def _run_openings(self, nursery: trio.Nursery) -> None:
        while True:
            now_s = self._now_s()
            self._look_now, hurries = trio.Event(), now_s < self._hurry_until_s
            for target in self._openings.due(self._apart(now_s), now_s):
                if target in self._opening or len(self._opening) >= OPENING_MAX:
                    continue
                routes = self._routes(target, now_s)
                if routes:
                    self._opening.add(target)
                    nursery.start_soon(self._open, target, routes)
                elif self._openings.asked(target, now_s) and not hurries and now_s < self._large_until_s:
                    # Only in a large mesh does the search cost enough to pause it.
                    self._openings.failed(target, now_s, self._draw())
            wait_s = HURRY_LOOK_S if hurries else max(HURRY_LOOK_S, self._openings.wait_s(now_s))
            with trio.move_on_at(min(next_tick(LOOK_S), trio.current_time() + wait_s)):
                await self._look_now.wait()

    def _apart(self, now_s: float) -> list[NodeId]:
        """List the machines that this one needs a link to, but has none."""
        if self._replica.members_now.certificates.keys() <= {self._me, *self._links}:
            return []
        # This runs every second, and listing the members of a large mesh takes long. Only records and time make a mesh
        # small.
        if (
            now_s < self._large_until_s
            and self._large_in is self._replica.members_now
            and not self._openings.any_asked(now_s)
        ):
            return []
        current = [m.node for m in self._replica.members() if m.state not in ("expelled", "expired")]
        small = len(current) < CIRCUIT_MESH_MAX
        self._large_in, self._large_until_s = self._replica.members_now, now_s if small else now_s + LARGE_S
        return [node for node in current if node not in self._links and (small or self._openings.asked(node, now_s))]

    def _routes(self, target: NodeId, now_s: float) -> list[Route]:
        members = self._replica.members()
        relays = [m.node for m in members if "relay" in m.roles and m.state not in ("expelled", "expired")]
        heard, false = self._replica.heard, self._openings.disbelieved(now_s)
        direct = self._direct()
        routes = choose_routes(self._me, target, heard, direct, relays, now_s, false, self._round_trip_s)
        if routes or not self._openings.asked(target, now_s):
            return routes
        # After a relay's restart the target lists that link only once it is stable, so an own relay's word is enough.
        for relay in (m.node for m in members if m.mine and m.node in direct and m.node in relays):
            if (
                states_link(heard, relay, target)
                and (self._me, relay) not in false
                and not self._openings.refused_since((relay, target), heard[relay].at_s)
            ):
                routes.append((self._me, relay, target))
        return routes[:ROUTES_MAX]

    def _round_trip_s(self, node: NodeId) -> float:
        return self._links[node].link.round_trip_s

    async def _run_trials(self, nursery: trio.Nursery) -> None:
        """Move the circuits that this machine has opened to shorter or clearly faster routes."""
        lost: dict[Route, LostTrial] = {}
        while True:
            await trio.sleep(TRIAL_S)
            now_s = self._now_s()
            lost = {route: trial for route, trial in lost.items() if now_s - trial.at_s < AGAIN_S}
            route = self._promising_route(lost, now_s)
            if route is None:
                continue
            present = self._links[route[-1]].link
            to_beat_s = self._to_beat_s(route)
            lost[route] = LostTrial(to_beat_s, now_s)
            if await present.announce_switch():
                try:
                    link = await self._open_one(route[-1], route, to_beat_s)
                except MeshError as fault:
                    log.debug("the route %s is not taken: %s", _shown(route), fault.message)
                else:
                    nursery.start_soon(self._run_inside, link, route)

    def _to_beat_s(self, route: Route) -> float:
        held = self._links[route[-1]]
        return time_to_beat_s(held.link.round_trip_s, has_fewer_relays=len(route[1:-1]) < len(held.via))

    def _promising_route(self, lost: Mapping[Route, LostTrial], now_s: float) -> Route | None:
        """Find a route whose first relay is near enough; how far the rest is, only a trial shows."""
        for target, held in self._links.items():
            if not held.via or not held.link.initiator or now_s - held.since.steady_s < TRIAL_S:
                continue
            for route in self._routes(target, now_s):
                to_beat_s = self._to_beat_s(route)
                is_tried = route in lost and lost[route].still_holds(to_beat_s, now_s)
                if route[1:-1] != held.via and self._round_trip_s(route[1]) < to_beat_s and not is_tried:
                    return route
        return None

    async def _open(self, target: NodeId, routes: list[Route]) -> None:
        """Try the routes in order, and run the link over the first that works."""
        opened: tuple[Link, Route] | None = None
        try:
            for route in routes:
                try:
                    opened = await self._open_one(target, route), route
                    break
                except MeshError as fault:
                    log.debug("no circuit to %s via %s: %s", suffix(target), _shown(route), fault.message)
                    if not isinstance(fault, (Unreachable, PeerFault)):
                        break
        finally:
            self._opening.discard(target)
        if opened is None:
            self._openings.failed(target, self._now_s(), self._draw())
            return
        since_s = self._now_s()
        await self._run_inside(*opened)
        now_s = self._now_s()
        if opened[0].close_reason.endswith("replaced") and target not in self._links:
            self._openings.rejected(target, now_s)
        if opened[0].close_reason != MOVED:
            self._openings.lived(target, now_s - since_s, now_s, self._draw())

    async def _open_one(self, target: NodeId, route: Route, within_s: float = math.inf) -> Link:
        initiator = TimedInitiator(self._initiators(target), within_s)
        with trio.move_on_after(OPEN_S):
            request = CIRCUIT_MESSAGES.encode(CircuitOpen(route, 1, initiator.hello))
            channel = await self._onward(route[1], request, bulk=self._is_bulk(route))
            whole = False
            try:
                link = await self._prove(channel, route, initiator)
                whole = True
                return link
            finally:
                if not whole:
                    channel.close_nowait("the circuit was not made")
        raise Unreachable("the machine did not answer over that route")

    async def _prove(self, channel: Channel, route: Route, initiator: HandshakeInitiator) -> Link:
        first = await channel.receive()
        answer = read_answer_untrusted(first if first is not None else b"")
        if isinstance(answer, CircuitRefused):
            link = false_link(route, answer)
            if link is not None:
                self._openings.disbelieve(link, self._now_s())
            raise RouteRefused(WORDS.get(answer.why, "a machine on the route refuses"))
        closing, session = initiator.answer_untrusted(answer.reply)
        pipe = CircuitPipe(channel, is_client=True, remote=f"via {_shown(route)}")
        await pipe.send(closing)
        return await confirm_link(pipe, session, clock=self._read_clock, relayed=True)

    async def _onward(self, neighbour: NodeId, request: bytes, *, bulk: bool = False) -> Channel:
        """Open the channel for the next hop of a circuit; only over a direct link."""
        held = self._links.get(neighbour)
        if held is None or held.via:
            raise Unreachable("there is no direct link to that machine now")
        await held.wait_settled()
        return await held.link.open_channel(CIRCUIT_PURPOSE, request, bulk=bulk)

    async def _run_inside(self, link: Link, route: Route) -> None:
        """Run the link inside a circuit until it ends."""
        way = route[1:-1] if route[0] == self._me else route[-2:0:-1]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_link, link)
            await self._keep(link, way)

    # Serving circuits of other machines.

    async def _serve(self, incoming: Incoming, direct: bool) -> None:
        """Check one request, then accept the circuit here or forward it, until it ends."""
        channel = incoming.channel
        try:
            opened = read_open_untrusted(incoming.request)
        except PeerFault as fault:
            channel.close_nowait(fault.message)
            return
        verdict = self.relay.admit(opened, channel.peer, self._around(), self._now_s(), direct=direct)
        if isinstance(verdict, RefusalReason):
            log.info("a circuit asked for by %s is refused: %s", suffix(channel.peer), WORDS[verdict])
            await _refuse(channel, opened, verdict)
            return
        try:
            if verdict.after is None:
                await self._arrive(verdict, opened, channel)
            else:
                await self._pass_on(verdict, verdict.after, opened, channel)
        except MeshError as fault:
            log.debug("circuit %s ended: %s", _shown(verdict.route), fault.message)
        finally:
            self.relay.close(verdict)
            self._ends.pop(verdict.number, None)
            channel.close_nowait("the circuit ended")

    async def _arrive(self, circuit: Circuit, opened: CircuitOpen, channel: Channel) -> None:
        try:
            responder = self._responders()
            reply = responder.accept_untrusted(opened.hello)
        except MeshError:
            await _refuse(channel, opened, RefusalReason.NO_HANDSHAKE)
            return
        self._ends[circuit.number] = channel.close_nowait
        pipe = CircuitPipe(channel, is_client=False, remote=f"via {_shown(circuit.route)}")
        link: Link | None = None
        with trio.move_on_after(OPEN_S):
            await channel.send(CIRCUIT_MESSAGES.encode(CircuitAnswer(reply)))
            session = responder.finish_untrusted(await pipe.receive())
            if session.peer != circuit.route[0]:
                raise Refused(
                    "the machine that opened the circuit is not the first one of its route", reason="other_machine"
                )
            link = await confirm_link(pipe, session, clock=self._read_clock, relayed=True)
        if link is not None:
            await self._run_inside(link, circuit.route)

    async def _pass_on(self, circuit: Circuit, after: NodeId, opened: CircuitOpen, channel: Channel) -> None:
        request = CIRCUIT_MESSAGES.encode(replace(opened, at=opened.at + 1))
        try:
            onward = await self._onward(after, request, bulk=not circuit.capped and self._is_bulk(circuit.route))
        except Unreachable:
            await _refuse(channel, opened, RefusalReason.NO_LINK)
            return

        def end(reason: str) -> None:
            channel.close_nowait(reason)
            onward.close_nowait(reason)

        self._ends[circuit.number] = end
        reason = "the relay stopped"

        async def run_way(source: Channel, sink: Channel) -> None:
            nonlocal reason
            reason = await self._carry(circuit, source, sink)
            nursery.cancel_scope.cancel()

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run_way, channel, onward)
                nursery.start_soon(run_way, onward, channel)
        finally:
            end(reason)

    async def _carry(self, circuit: Circuit, source: Channel, sink: Channel) -> str:
        """Forward data in one direction within the bandwidth limits; returns the reason for the end, empty if there was
        no error.
        """
        try:
            while (message := await source.receive()) is not None:
                if not circuit.is_kept and isinstance(source, LinkChannel) and source.is_kept:
                    circuit.is_kept = True
                    sink.keep()
                bytes_s = self._settings.relay_bytes_s()
                wait_s = self.relay.passes(circuit, source.peer, len(message), bytes_s, self._now_s())
                if wait_s > 0:
                    await trio.sleep(wait_s)
                await sink.send(message)
        except Unreachable:
            return "a link on the route ended"
        return ""

    # Closing circuits.

    async def _run_watch(self) -> None:
        while True:
            self._end_overdue()
            self._end_surplus()
            await trio.sleep(WATCH_S)

    def _end_surplus(self) -> None:
        """Close this machine's idle circuits beyond the limit of links; their pings would keep them open for ever."""
        now_s = self._now_s()
        # The other end opens a circuit again for as long as it needs this machine, so a young one stays.
        old = {node: held for node, held in self._links.items() if held.via and now_s - held.since.steady_s >= ASKED_S}
        idle = [held.link for node, held in old.items() if not (held.link.busy or self._openings.asked(node, now_s))]
        for link in idle[: max(0, len(self._links) - DEGREE_MAX)]:
            link.close_nowait("idle")

    async def _run_news(self) -> None:
        async for _ in self._replica.changes({CERTIFICATE, EXPULSION}):
            self._end_overdue()

    def _end_overdue(self) -> None:
        for circuit, reason in self.relay.overdue(self._around(), self._now_s()):
            end = self._ends.get(circuit.number)
            if end is not None:
                log.info("circuit %s is closed: %s", _shown(circuit.route), reason)
                end(reason)


async def _refuse(channel: Channel, opened: CircuitOpen, why: RefusalReason) -> None:
    try:
        await channel.send(CIRCUIT_MESSAGES.encode(CircuitRefused(opened.at, int(why))))
    except Unreachable:
        return
    await channel.aclose()


def _shown(route: Route) -> str:
    return ">".join(suffix(node) for node in route)
