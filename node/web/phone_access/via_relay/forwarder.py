"""The relay's end: opens a public port while a member asks for it, and passes each connection to that member."""

from __future__ import annotations

import errno
from collections import defaultdict
from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId, base32
from mesh.base.ports import Incoming
from node.base.features import Node
from node.base.messages.phone import CHALLENGE, PHONE_MESSAGES, PHONES, Connected, OpenPort, PortState
from node.base.peers.asking import open_channel
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_PHONE_PIPE
from node.base.peers.serving import request_of
from node.base.storage.state_file import typed_file
from node.base.supervisor import Supervisor
from node.machines.query_server.feature import QUERY_SERVER
from node.machines.query_server.places import ordered_host
from node.web.phone_access.listener import listen
from node.web.phone_access.via_relay.admission import Admission, ports_for
from node.web.phone_access.via_relay.pipe import run_pipe
from node.web.server import next_connection

CHALLENGE_S = 180.0
"""Seconds after which the port for an authority's challenge is closed."""
_REFUSALS: dict[int | None, str] = {errno.EADDRINUSE: "taken", errno.EACCES: "privileged"}


class Forwarder:
    """The ports that this machine forwards."""

    def __init__(self, node: Node, _: Supervisor) -> None:
        self._node = node
        self._assigned = typed_file(str(node.home.forwarded_ports_file), {}, dict[str, int], "ports")
        self._scopes: dict[tuple[NodeId, str], trio.CancelScope] = {}
        self._turns = defaultdict[tuple[NodeId, str], trio.Lock](trio.Lock)
        self._outsiders_host = ordered_host(node.home, node.live.current)
        node.live.on_reload(self._close_if_changed)

    def _is_on(self) -> bool:
        settings, me = self._node.live.current, self._node.replica.me
        if not settings.relay or "relay" not in me.roles:
            return False
        return settings.phone_forward == "on" or (settings.phone_forward == "auto" and me.is_mere_relay)

    def _close_if_changed(self) -> None:
        before = self._outsiders_host
        self._outsiders_host = ordered_host(self._node.home, self._node.live.current)
        for (_, use), scope in self._scopes.items():
            # The member asks again, and so learns the new host.
            if not self._is_on() or (use == PHONES and before != self._outsiders_host):
                scope.cancel()

    async def serve(self, incoming: Incoming) -> None:
        """Keep a port open until the member closes the channel."""
        request = request_of(incoming, PHONE_MESSAGES, OpenPort)
        conversation = Conversation(incoming.channel, PHONE_MESSAGES)
        if not self._is_on():
            return await conversation.send(PortState(0, "off"))
        if request.use not in (PHONES, CHALLENGE):
            return await conversation.send(PortState(0, ""))
        key = incoming.channel.peer, request.use
        turn = self._node.get(QUERY_SERVER).challenge_turn if request.use == CHALLENGE else self._turns[key]
        # A member that has changed its network asks again before its old link is known to be dead.
        if key in self._scopes:
            self._scopes[key].cancel()
        with trio.CancelScope() as self._scopes[key]:
            async with turn:
                await self._forward(conversation, request)

    async def _forward(self, conversation: Conversation, request: OpenPort) -> None:
        member = conversation.channel.peer
        listener = self._listen(member, request)
        if isinstance(listener, PortState):
            return await conversation.send(listener)
        async with listener, trio.open_nursery() as nursery:
            port = listener.socket.getsockname()[1]
            if request.use == CHALLENGE:
                nursery.cancel_scope.deadline = trio.current_time() + CHALLENGE_S
            else:
                await self._assigned.change(lambda _: self._of_members() | {base32(member): port}, if_changed=True)
            nursery.start_soon(self._accept, listener, member, request.use, nursery)
            await conversation.send(PortState(port, "", self._outsiders_host if request.use == PHONES else ""))
            await conversation.channel.receive()
            nursery.cancel_scope.cancel()

    def _of_members(self) -> dict[str, int]:
        members = {base32(one.node) for one in self._node.replica.members() if one.is_in}
        return {member: port for member, port in self._assigned.state.items() if member in members}

    def _listen(self, member: NodeId, request: OpenPort) -> trio.SocketListener | PortState:
        settings = self._node.live.current
        ports = [settings.phone_challenge_port]
        if request.use == PHONES:
            ports = ports_for(base32(member), request.port, self._of_members(), settings.phone_forward_port)
        failures = []
        for port in ports:
            try:
                return listen("", port, None)
            except OSError as error:
                failures.append(PortState(port, _REFUSALS.get(error.errno, "failed")))
        return failures[0] if failures else PortState(request.port, "full")

    async def _accept(self, listener: trio.SocketListener, member: NodeId, use: str, nursery: trio.Nursery) -> None:
        admission = Admission(trio.current_time())
        while True:
            nursery.start_soon(self._pass_on, await next_connection(listener), member, use, admission)

    async def _pass_on(self, stream: trio.SocketStream, member: NodeId, use: str, admission: Admission) -> None:
        with stream.socket, suppress(OSError, Unreachable):
            address = stream.socket.getpeername()[0].removeprefix("::ffff:").partition("%")[0]
            if not admission.enter(address, trio.current_time()):
                return
            try:
                request = PHONE_MESSAGES.encode(Connected(use, address))
                async with open_channel(self._node.channels, member, PURPOSE_PHONE_PIPE, request) as channel:
                    await run_pipe(stream, channel)
            finally:
                admission.leave(address)
