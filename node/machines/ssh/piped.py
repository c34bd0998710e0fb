"""Operations whose caller carries a link or a join between this node and an ssh login.

The login gives no rights: the other machine proves its key or its invite as on the listening port.
"""

from __future__ import annotations

import os
from base64 import b64encode
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError, Unreachable, Usage
from mesh.join.client import join_over
from mesh.link.dial import ADDRESSES_MAX, open_join
from mesh.link.transport import PIPED
from mesh.records.invite import read_link_untrusted
from node.base.features import Node
from node.base.operations.call import AfterReply, Call, SocketCall
from node.base.supervisor import Supervisor
from node.machines.membership.feature import INVITES
from node.machines.membership.invites import InviteHandlers
from node.machines.mesh import MESH

DIRECT_S = 3.0
"""Time in which the inviting machine must answer at one of its addresses; then the join goes through the login."""


@dataclass(slots=True)
class _CallPipe:
    """Sends messages as events of a call, and receives them as its data; implements ``mesh.join.pipe.JoinPipe``."""

    call: Call
    remote: str = PIPED

    async def send(self, message: bytes) -> None:
        await self.call.event({"kind": "message", "base64": b64encode(message).decode()})

    async def receive(self) -> bytes:
        if message := await self.call.data():
            return message
        raise Unreachable("the ssh connection ended")


@dataclass(frozen=True, slots=True)
class PipeHandlers:
    """Handlers of ``pipe``, and of the inviting end of ``pipe --join``.

    Attributes:
        piped: Passes a connection to the listener.
    """

    invites: InviteHandlers
    piped: trio.MemorySendChannel[trio.SocketStream]

    async def link(self, call: Call) -> None:
        """Serve the caller's connection like one to the listening port."""
        if not isinstance(call, SocketCall):
            raise Usage("only a command can open a pipe")
        await call.event({"kind": "open"})
        await self.piped.send(call.detach())

    async def admit(self, call: Call) -> None:
        """Serve a machine that joins."""
        await self.invites.pairing.serve(_CallPipe(call))

    async def join(self, call: Call) -> object:
        """Join at one of the inviting machine's addresses, or else through the caller."""
        invites, link = self.invites, call.text("invite", bytes_max=65_536)
        invite = read_link_untrusted(link)
        invites.check_may_leave(invite.mesh, leave=False)
        if address := await _first_answering(call.texts("addresses", count_max=ADDRESSES_MAX)):
            return await invites.join(Call("join", {"invite": link, "address": address}))
        credentials, joined, _ = await join_over(
            _CallPipe(call), invite, invites.replica.me.name, invites.read_clock, os.urandom
        )
        return AfterReply(await invites.settle(credentials, joined, ()), invites.reopen)


async def _first_answering(addresses: list[str]) -> str | None:
    """Return the address at which a machine with an open invite answers first, within DIRECT_S."""
    found: list[str] = []

    async def probe(address: str) -> None:
        with suppress(MeshError):
            async with open_join(address):
                found.append(address)
            limit.cancel()

    with trio.move_on_after(DIRECT_S) as limit:
        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(probe, address)
    return next(iter(found), None)


def open_pipes(node: Node, nursery: Supervisor) -> PipeHandlers:
    """Create the handlers."""
    return PipeHandlers(node.get(INVITES), node.get(MESH).piped[0])
