"""Hole punching: replaces a circuit between two machines behind NATs with a direct link.

Each end asks its relay for its own public address, and tells the other. Both then connect from their listening ports,
so that each router takes the other's packets for an answer. This works where both routers keep the source port.

The end that answered ``Punch`` sends the upgrade request. A machine declines by closing the channel. Neither end stores
the other's public address.

Source: docs/internals/protocol.md, section 9.
"""

from __future__ import annotations

import ipaddress
import logging
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Unreachable
from mesh.base.names import NodeId, suffix
from mesh.base.ports import Incoming
from mesh.link.dial import run_dial_over
from mesh.link.link import Link
from mesh.link.shared_port import connect_from
from mesh.overlay.punch_policy import PAUSES_S, PunchBudget, public_address_untrusted
from node.base.config.addresses import Endpoint
from node.base.features import Feature, Node
from node.base.messages.hole_punch import MESSAGE_BYTES_MAX, PUNCH_MESSAGES, ObservedAddress, Punch
from node.base.peers.asking import open_channel
from node.base.peers.channels import Conversation
from node.base.peers.member_changes import PRESENCES_CAME
from node.base.peers.purposes import PURPOSE_OBSERVED, PURPOSE_PUNCH, Purpose
from node.base.peers.serving import request_of
from node.base.supervisor import Supervisor
from node.machines.mesh import MESH

CONNECT_S = 5.0
"""Time for which both ends connect; the system repeats its SYN meanwhile."""

log = logging.getLogger(__name__)


class HolePuncher:
    """Tries to replace the circuits that this machine has opened, and answers the attempts of others."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._overlay, self._mesh, self._nursery = node.overlay, node.get(MESH), nursery
        self._changes = node.replica.changes({PRESENCES_CAME})  # Also notified when links change.
        self._budget = PunchBudget()
        self._seen: set[Link] = set()

    async def run(self) -> None:
        """Watch for new links until cancelled."""
        async for _ in self._changes:
            for peer, held in self._overlay.links.items():
                if held.link in self._seen:
                    continue
                if held.is_direct:
                    self._budget.proved(peer, held.link.remote)
                elif held.link.initiator:
                    self._nursery.start_soon(self._replace, held.link)
                self._seen.add(held.link)
            self._seen = {link for link in self._seen if not link.closed.is_set()}

    async def tell_address(self, incoming: Incoming) -> None:
        """Tell a neighbour where its link comes from, if that is a public address."""
        held = self._overlay.links.get(incoming.channel.peer)
        if held is not None:
            await incoming.channel.send(PUNCH_MESSAGES.encode(ObservedAddress(str(_public(held.link.remote)))))

    async def answer(self, incoming: Incoming) -> None:
        """Take part in the attempt of a circuit's other end."""
        peer = incoming.channel.peer
        theirs = _public(request_of(incoming, PUNCH_MESSAGES, Punch, bytes_max=MESSAGE_BYTES_MAX).address)
        listener, own = await self._own_address(peer)
        self._count(peer, own, theirs)
        self._nursery.start_soon(self._dial, peer, listener, theirs)
        await incoming.channel.send(PUNCH_MESSAGES.encode(Punch(str(own))))

    async def _dial(self, peer: NodeId, listener: trio.SocketListener, theirs: Endpoint) -> None:
        """Connect, and run the link. This side connects first and may reach the peer's listener, so it begins the
        handshake.
        """
        async with trio.open_nursery() as nursery:
            try:
                stream = await self._connect(peer, listener, theirs)
                initiator = partial(self._mesh.handshakes.initiator, peer, 0)
                link: Link = await nursery.start(run_dial_over, stream, str(theirs), initiator)
            except MeshError as fault:
                log.info("hole punching to %s failed: %s", suffix(peer), fault.message)
                return
            link.is_punched = True
            await self._mesh.arrivals[0].send(link)

    async def _replace(self, circuit: Link) -> None:
        for pause_s in PAUSES_S:
            with trio.move_on_after(pause_s):
                await circuit.closed.wait()
            if circuit.closed.is_set():
                return
            try:
                await self._attempt(circuit.peer)
            except MeshError as fault:
                log.debug("hole punching to %s failed: %s", suffix(circuit.peer), fault.message)

    async def _attempt(self, peer: NodeId) -> None:
        listener, own = await self._own_address(peer)
        theirs = await self._ask(peer, PURPOSE_PUNCH, PUNCH_MESSAGES.encode(Punch(str(own))), Punch)
        self._count(peer, own, theirs)
        await self._mesh.piped[0].send(await self._connect(peer, listener, theirs))

    async def _own_address(self, peer: NodeId) -> tuple[trio.SocketListener, Endpoint]:
        """Choose the listener to connect from, with its address outside a NAT that keeps ports."""
        held = self._overlay.links.get(peer)
        if held is None or held.is_direct:
            raise Unreachable("there is no circuit to replace")
        host = (await self._ask(held.via[0], PURPOSE_OBSERVED, b"", ObservedAddress)).host
        for listener in self._mesh.listeners:
            bound, port = listener.socket.getsockname()[:2]
            if (":" in bound) == (":" in host) and not ipaddress.ip_address(bound).is_loopback:
                return listener, Endpoint(host, port)
        raise Unreachable("this machine does not listen on that network")

    async def _ask(
        self, node: NodeId, purpose: Purpose, request: bytes, kind: type[ObservedAddress | Punch]
    ) -> Endpoint:
        with trio.move_on_after(purpose.serve_s):
            async with open_channel(self._overlay, node, purpose, request) as channel:
                answer: ObservedAddress | Punch = await Conversation(channel, PUNCH_MESSAGES, MESSAGE_BYTES_MAX).expect(
                    kind
                )
                return _public(answer.address)
        raise Unreachable(f"{suffix(node)} did not answer")

    async def _connect(self, peer: NodeId, listener: trio.SocketListener, theirs: Endpoint) -> trio.SocketStream:
        with trio.move_on_after(CONNECT_S):
            stream = await connect_from(listener, *theirs)
            if (held := self._overlay.links.get(peer)) is None or not held.is_direct:
                return stream
            stream.socket.close()  # A second direct link would cut the channels of the first.
            raise Unreachable("there is a direct link already")
        raise Unreachable(f"{theirs} did not answer")

    def _count(self, peer: NodeId, own: Endpoint, theirs: Endpoint) -> None:
        if own.host == theirs.host:
            raise Unreachable("both machines are behind the same NAT")
        if not self._budget.take(peer, str(own), str(theirs), read_clock().steady_s):
            raise Unreachable("too many attempts have failed")


def _public(address: str) -> Endpoint:
    if (found := public_address_untrusted(address)) is None:
        raise Unreachable("the address is not public")
    return Endpoint(*found)


def _open(node: Node, nursery: Supervisor) -> HolePuncher:
    puncher = HolePuncher(node, nursery)
    nursery.keep_running(HOLE_PUNCH.name, puncher.run)
    return puncher


HOLE_PUNCH: Feature[HolePuncher] = Feature(
    "direct links through NATs", _open, serves={PURPOSE_OBSERVED: "tell_address", PURPOSE_PUNCH: "answer"}
)
