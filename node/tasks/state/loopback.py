"""Channels from this machine to itself, so that it can be requester and worker of a job's task by the same code as with another."""

from __future__ import annotations

from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels, Incoming
from node.messages.tasks import PURPOSE_INPUT

MESSAGES_MAX = 4
"""Messages on their way in each direction; the sender of a further one waits."""
INCOMING_MAX = 64
"""Channels that wait to be served; the opener of a further one waits."""


class _End:
    """One end of a channel; ``reasons`` is shared with the other end."""

    def __init__(self, peer: NodeId, out: trio.MemorySendChannel[bytes], into: trio.MemoryReceiveChannel[bytes], reasons: list[str]) -> None:
        self.peer = peer
        self._out, self._into, self._reasons = out, into, reasons

    async def send(self, data: bytes) -> None:
        try:
            await self._out.send(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise Unreachable("the channel is closed") from None

    async def receive(self) -> bytes | None:
        try:
            with suppress(trio.EndOfChannel):
                return await self._into.receive()
        except trio.ClosedResourceError:
            raise Unreachable("the channel is closed") from None
        if self._reasons[0]:
            raise Unreachable(self._reasons[0])
        return None

    async def aclose(self, reason: str = "") -> None:
        self.close_nowait(reason)
        await trio.lowlevel.checkpoint()

    def close_nowait(self, reason: str) -> None:
        self._reasons.append(reason)
        self._out.close()
        self._into.close()


class Loopback:
    """The channels of the mesh, and those to this machine.

    Attributes:
        own: The channels that this machine opens to itself.
        own_input: Those among them with the input of a task in one of its clusters.
    """

    def __init__(self, channels: Channels, me: NodeId) -> None:
        self._channels, self._me = channels, me
        self._opened, self.own = trio.open_memory_channel[Incoming](INCOMING_MAX)
        self._opened_input, self.own_input = trio.open_memory_channel[Incoming](INCOMING_MAX)

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel to any machine; see :meth:`mesh.base.ports.Channels.open_channel`."""
        if node != self._me:
            return await self._channels.open_channel(node, purpose, request, bulk=bulk)
        there, back = trio.open_memory_channel[bytes](MESSAGES_MAX), trio.open_memory_channel[bytes](MESSAGES_MAX)
        reasons: list[str] = []
        await (self._opened_input if purpose == PURPOSE_INPUT else self._opened).send(Incoming(_End(node, back[0], there[1], reasons), purpose, request))
        return _End(node, there[0], back[1], reasons)

    def look_for(self, node: NodeId) -> None:
        """Connect to another machine soon."""
        self._channels.look_for(node)

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        """Receive the channels that other machines open."""
        return self._channels.incoming(purposes)
