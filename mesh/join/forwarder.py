"""Forwards the messages of a join to an inviting machine that the new one cannot reach.

The forwarder learns only an invite's id, which J1 carries in the clear. Without the seed it can neither read the
messages nor join.

1. The issuer sends each forwarder the ids of the unexpired invites that name this forwarder (``ForwardInvites``,
   purpose 40). The forwarder agrees by closing the channel without an error; otherwise the invite omits it. The
   forwarder keeps the ids only in memory, so the issuer resends them when the forwarder restarts.
2. When a J1 names one of those invites, the forwarder opens a channel of purpose 41 to the issuer, with J1 as the
   request. It then copies J2 to J6 in turn. Until J2, the connection counts as unauthenticated.
3. J6 names the forwarder and contains its certificate. The new machine stores the address as the forwarder's, and opens
   its first link there.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

import trio

from mesh.base.codec import Count, Id16, Range, Registry
from mesh.base.errors import PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Incoming
from mesh.join.invite_issuer import InviteIssuer
from mesh.join.pipe import JoinPipe, next_message
from mesh.join.protocol import JOIN_MESSAGE_BYTES_MAX, invite_of_untrusted
from mesh.records.invite import TTL_S_MAX, BadInvite
from mesh.replica.store import INVITES_MAX

JOIN_PURPOSE = 41
FORWARDED_MAX = 8
"""Maximum number of joins that a machine forwards at a time; the next ones wait, as long as the listener lets them."""


@dataclass(frozen=True, slots=True)
class ForwardInvites:
    """Request to forward the joins with these invites to the sender; it replaces the sender's earlier one."""

    invites: Annotated[tuple[Id16, ...], Count(INVITES_MAX)]
    for_s: Annotated[int, Range(0, TTL_S_MAX)]


FORWARD_MESSAGES = Registry({40: ForwardInvites})


@dataclass(slots=True)
class ChannelPipe:
    """A channel that carries a join; implements :class:`mesh.join.pipe.JoinPipe`."""

    channel: Channel
    remote: str = ""

    async def send(self, message: bytes) -> None:
        """Send one message."""
        if not 0 < len(message) <= JOIN_MESSAGE_BYTES_MAX:
            raise PeerFault("a message of the join protocol has the wrong length")
        await self.channel.send(message)

    async def receive(self) -> bytes:
        """Wait for one message."""
        if (message := await self.channel.receive()) is None:
            raise Unreachable("the other machine closed the connection")
        return message


class JoinForwarder:
    """Serves ``/join``: forwards the joins that other machines expect, and leaves the rest to this one's issuer.

    Args:
        issuer: Has this machine's own invites.
        channels: Reaches the inviting machines.
        forwards_for: Returns whether this machine forwards joins to a machine now.
    """

    def __init__(self, issuer: InviteIssuer, channels: Channels, forwards_for: Callable[[NodeId], bool]) -> None:
        self._issuer = issuer
        self._channels = channels
        self._forwards_for = forwards_for
        self._requests: dict[NodeId, tuple[tuple[bytes, ...], float]] = {}
        self._forwarding = trio.CapacityLimiter(FORWARDED_MAX)

    async def expect(self, incoming: Incoming) -> None:
        """Accept a :class:`ForwardInvites`, or raise ``Refused``."""
        request = FORWARD_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if not isinstance(request, ForwardInvites) or not self._forwards_for(incoming.channel.peer):
            raise Refused("this machine forwards no joins to that one", reason="role")
        self._requests[incoming.channel.peer] = request.invites, trio.current_time() + request.for_s

    def is_open(self) -> bool:
        """Return whether ``/join`` exists now."""
        return self._issuer.is_open() or bool(self._inviters())

    def _inviters(self) -> dict[bytes, NodeId]:
        return {
            invite: node
            for node, (invites, until_s) in self._requests.items()
            if trio.current_time() < until_s and self._forwards_for(node)
            for invite in invites
        }

    async def serve(self, pipe: JoinPipe, admitted: Callable[[], None]) -> None:
        """Serve one connection, as :meth:`InviteIssuer.serve` does."""
        hello, inviter = await next_message(pipe), None
        with suppress(PeerFault):  # Codes and pairing are never forwarded.
            inviter = self._inviters().get(invite_of_untrusted(hello))
        if inviter is not None:
            async with self._forwarding:
                await self._forward(hello, pipe, inviter, admitted)
        elif self._issuer.is_open():
            await self._issuer.answer(hello, pipe, admitted)
        else:
            raise BadInvite("that invite is not known on this machine", reason="unknown")

    async def _forward(self, hello: bytes, pipe: JoinPipe, inviter: NodeId, admitted: Callable[[], None]) -> None:
        onward = ChannelPipe(await self._channels.open_channel(inviter, JOIN_PURPOSE, hello))
        try:
            # The inviting machine answers only a J1 that was made with the seed.
            await pipe.send(await next_message(onward))
            admitted()
            for _ in range(2):  # J3 and J4, then J5 and J6.
                await onward.send(await next_message(pipe))
                await pipe.send(await next_message(onward))
        finally:
            onward.channel.close_nowait("")
