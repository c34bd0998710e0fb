"""Requests to the machine of a session, their replies and their errors; a request to this machine takes the
same way.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TypeVar

import trio

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, OurFault, PeerFault, Refused, Unreachable, mesh_error_in
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, KEPT_S_MAX, Channel, Channels, Directory, Incoming
from mesh.base.printable import one_line
from node.base.messages.reach import REACH_MESSAGES, WORDS_CHARS_MAX, Declined
from node.base.peers.loopback import channel_pair
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_REACH
from node.base.peers.serving import Handler
from node.terminals.terminal import NoSuchTerminal, error_of

REPLY_S = 60.0
"""Longest wait for a reply; then the other machine counts as unreachable."""
FILE_S = KEPT_S_MAX + REPLY_S
"""Longest wait for the next message while a file is sent, which outlasts a gap."""

T = TypeVar("T")


async def send(channel: Channel, message: Struct) -> None:
    """Send one message."""
    await channel.send(REACH_MESSAGES.encode(message))


def parse_untrusted(data: bytes, expected: type[T]) -> T:
    """Decode a message of one type.

    Raises:
        Refused, NoSuchTerminal, OurFault: The other machine has declined.
        PeerFault: It is another message, or none.
    """
    message = REACH_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if isinstance(message, Declined):
        text, hint = (one_line(words, WORDS_CHARS_MAX - 1) for words in (message.message, message.hint))
        raise error_of(one_line(message.reason, 32), text, hint)
    if not isinstance(message, expected):
        raise PeerFault("the other machine sent a message that does not belong here")
    return message


async def receive(channel: Channel, expected: type[T], timeout_s: float = REPLY_S) -> T:
    """Wait for the next message; raises Unreachable if none comes, and the errors of :func:`parse_untrusted`."""
    with trio.move_on_after(timeout_s):
        if (data := await channel.receive()) is None:
            raise Unreachable("the other machine has ended the connection")
        return parse_untrusted(data, expected)
    raise Unreachable("the other machine did not answer in time", hint="see hivemesh machine list")


def declined(error: MeshError) -> Declined:
    """Return the reply that carries an error."""
    reason = (
        error.reason
        if isinstance(error, Refused)
        else error.kind
        if isinstance(error, NoSuchTerminal)
        else OurFault.kind
    )
    return Declined(reason, one_line(error.message, WORDS_CHARS_MAX), one_line(error.hint, WORDS_CHARS_MAX))


@asynccontextmanager
async def open_plain_nursery() -> AsyncIterator[trio.Nursery]:
    """Open a nursery whose first error of ours is raised alone, outside a group; a cancellation goes before it."""
    try:
        async with trio.open_nursery() as nursery:
            yield nursery
    except BaseExceptionGroup as group:
        raise mesh_error_in(group) or group.split(MeshError)[1] or group from None


@dataclass(frozen=True, slots=True)
class Requests:
    """Sends requests to the owner's machines.

    Attributes:
        serve_here: Answers one to this machine, and closes its channel.
    """

    channels: Channels
    directory: Directory
    serve_here: Handler

    @asynccontextmanager
    async def open(self, node: NodeId, request: Struct, *, bulk: bool = False) -> AsyncIterator[Channel]:
        """Send a request, and yield its channel.

        Raises:
            Unreachable: The machine is away.
        """
        encoded = REACH_MESSAGES.encode(request)
        if node == self.directory.me.node:
            ours, theirs = channel_pair(node)
            async with open_plain_nursery() as nursery:
                nursery.start_soon(self.serve_here, Incoming(theirs, PURPOSE_REACH.number, encoded))
                yield ours
                ours.close_nowait("")
            return
        member = self.directory.member(node)
        if member is None or not is_reachable(member):
            raise Unreachable(
                f"{member.name if member else 'that machine'} is away", hint="see hivemesh machine list", node=node
            )
        channel, reason = await self.channels.open_channel(node, PURPOSE_REACH.number, encoded, bulk=bulk), "broken off"
        try:
            yield channel
            reason = ""
        finally:
            channel.close_nowait(reason)
