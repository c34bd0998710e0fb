"""Channels from this machine to itself, so that it can ask itself by the same code as another."""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels, Incoming

MESSAGES_MAX = 4
"""Messages on their way in each direction; the sender of a further one waits."""
INCOMING_MAX = 64
"""Channels that wait to be served; the opener of a further one waits."""


class _End:
    """One end of a channel; ``reasons`` is shared with the other end."""

    def __init__(
        self,
        peer: NodeId,
        out: trio.MemorySendChannel[bytes],
        into: trio.MemoryReceiveChannel[bytes],
        reasons: list[str],
    ) -> None:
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

    def keep(self) -> None:
        """Do nothing: there are no gaps within a process."""

    def note_typing(self) -> None:
        """Do nothing: no line is shared with bulk data."""


def channel_pair(me: NodeId) -> tuple[Channel, Channel]:
    """Return both ends of a new channel within this process."""
    there, back = trio.open_memory_channel[bytes](MESSAGES_MAX), trio.open_memory_channel[bytes](MESSAGES_MAX)
    reasons: list[str] = []
    return _End(me, there[0], back[1], reasons), _End(me, back[0], there[1], reasons)


class _OwnChannels:
    """The channels that this machine opens to itself, with one queue a purpose."""

    def __init__(self) -> None:
        self._queues = defaultdict[int, tuple[trio.MemorySendChannel[Incoming], trio.MemoryReceiveChannel[Incoming]]](
            lambda: trio.open_memory_channel(INCOMING_MAX)
        )

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        ours, theirs = channel_pair(node)
        await self._queues[purpose][0].send(Incoming(theirs, purpose, request))
        return ours

    def look_for(self, node: NodeId) -> None:
        """Do nothing, because this machine needs no link to itself."""

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        (purpose,) = purposes
        return self._queues[purpose][1]


class Loopback:
    """The channels of the mesh, and those to this machine.

    Attributes:
        own: The channels that this machine opens to itself. They are served apart, so others cannot use up their bound.
    """

    def __init__(self, channels: Channels, me: NodeId) -> None:
        self._channels, self._me = channels, me
        self.own: Channels = _OwnChannels()

    async def open_channel(self, node: NodeId, purpose: int, request: bytes, *, bulk: bool = False) -> Channel:
        """Open a channel to any machine; see :meth:`mesh.base.ports.Channels.open_channel`."""
        return await (self.own if node == self._me else self._channels).open_channel(node, purpose, request, bulk=bulk)

    def look_for(self, node: NodeId) -> None:
        """Connect to another machine soon."""
        self._channels.look_for(node)

    def incoming(self, purposes: range) -> trio.MemoryReceiveChannel[Incoming]:
        """Receive the channels that other machines open."""
        return self._channels.incoming(purposes)
