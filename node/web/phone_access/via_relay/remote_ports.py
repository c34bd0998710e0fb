"""The member's end: asks a relay for a port, and turns each of its connections into a socket."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from ipaddress import ip_address

import trio

from mesh.base.errors import PeerFault, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels, Incoming, Member
from node.base.messages.phone import CHALLENGE, PHONE_MESSAGES, PHONES, PROBE, Connected, OpenPort, PortState
from node.base.peers.asking import open_request
from node.base.peers.purposes import PURPOSE_PHONE_PORT
from node.base.peers.serving import request_of
from node.machines.certificates.orders import Answer
from node.machines.certificates.wording import allow_port_hint, web_server_hint
from node.web.phone_access.via_relay.pipe import run_pipe

ANSWER_S = 15.0
"""Seconds in which a relay must answer a request for a port."""


def explain_refusal(relay: str, use: str, state: PortState) -> Refused:
    """Word a relay's refusal. The words are made here, because a person pastes the hint into a shell."""
    port = f"port {state.port}"
    hint = "see: hivemesh help phone"
    if use == CHALLENGE:
        port += ", on which the certificate authority checks the address"
    if state.refusal == "off":
        message = f"{relay} does not forward phones"
        hint = "it needs the setting relay, and there: hivemesh config set phone.forward on"
    elif state.refusal == "privileged":
        message = f"{relay} may not open {port}"
        hint = (
            f"{allow_port_hint(state.port)}; without sudo, ask its administrator, or pair for use at home: "
            "hivemesh dashboard phone --lan"
        )
    elif state.refusal == "taken":
        message = f"another program on {relay} uses {port}"
    elif state.refusal == "full":
        message = f"{relay} has no {port if state.port else 'port left'} for this machine"
    else:
        message = f"{relay} cannot open {port}"
    # A relay without the right to open the port cannot find out whether it is taken too.
    if use == CHALLENGE and state.refusal in ("privileged", "taken"):
        behind = web_server_hint(relay, state.port)
        hint = behind if state.refusal == "taken" else f"{behind}; otherwise, {hint}"
    return Refused(message, reason="relay_port", hint=hint)


class RemotePorts:
    """The ports that relays keep open for this machine.

    Attributes:
        outsiders_hosts: The host at which each relay serves outsiders with a certificate from an authority, or empty.
    """

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        self.outsiders_hosts: dict[NodeId, str] = {}
        self._servers: dict[tuple[NodeId, str], Answer] = {}

    async def probe(self, relay: Member) -> None:
        """Check that a relay would forward; raises ``Refused`` or ``Unreachable``."""
        async with AsyncExitStack() as stack:
            await self._request(stack, relay, OpenPort(PROBE, 0))

    @asynccontextmanager
    async def open(self, relay: Member, request: OpenPort, serve: Answer) -> AsyncIterator[tuple[int, Channel]]:
        """Keep a port open for the time of a block; yields its number, and a channel that ends if it closes early."""
        async with AsyncExitStack() as stack:
            self._servers[relay.node, request.use] = serve
            stack.callback(self._servers.pop, (relay.node, request.use))
            yield await self._request(stack, relay, request)

    async def _request(self, stack: AsyncExitStack, relay: Member, request: OpenPort) -> tuple[int, Channel]:
        conversation = await stack.enter_async_context(
            open_request(self._channels, relay, PURPOSE_PHONE_PORT, PHONE_MESSAGES, request, wait_s=math.inf)
        )
        with trio.fail_after(ANSWER_S):
            state = await conversation.expect(PortState)
        if state.refusal:
            raise explain_refusal(relay.name, request.use, state)
        if request.port not in (0, state.port):
            raise PeerFault(f"{relay.name} opened another port than {request.port}")
        if request.use == PHONES:
            self.outsiders_hosts[relay.node] = state.outsiders_host
        return state.port, conversation.channel

    async def serve(self, incoming: Incoming) -> None:
        """Serve a connection, if this machine has asked that relay for its port."""
        request = request_of(incoming, PHONE_MESSAGES, Connected)
        serve = self._servers.get((incoming.channel.peer, request.use))
        if serve is None:
            return
        try:
            address = str(ip_address(request.address.partition("%")[0]))
        except ValueError:
            raise PeerFault("the address of a connection is invalid") from None
        inner, outer = map(trio.SocketStream, trio.socket.socketpair())
        async with trio.open_nursery() as nursery, inner:
            nursery.start_soon(run_pipe, outer, incoming.channel)
            await serve(inner, address)
