"""The connection between a command's node and the machine of a terminal, which may be the same."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

import trio

from mesh.base.codec import Malformed, Struct
from mesh.base.errors import MeshError, OurFault, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel, Channels
from node.base.agents.transcript import fit
from node.base.messages.attach import ATTACH_MESSAGES, MESSAGE_BYTES_MAX, WORDS_CHARS_MAX, Closed, Enter, Entered, Keys
from node.base.peers.asking import open_with_retries, why_missing
from node.base.peers.loopback import channel_pair
from node.base.peers.purposes import PURPOSE_ATTACH
from node.terminals.service import Terminals
from node.terminals.terminal import NoSuchTerminal, Terminal

ANSWER_S = 30.0
"""Longest wait for a reply of that machine; then it counts as unreachable."""


class Wire:
    """Sends and receives the messages of :mod:`node.base.messages.attach`; several tasks may send."""

    def __init__(self, pipe: Channel) -> None:
        self.pipe = pipe
        self._sending = trio.StrictFIFOLock()

    async def send(self, message: Struct) -> None:
        """Send a message."""
        async with self._sending:
            await self.pipe.send(ATTACH_MESSAGES.encode(message))

    async def receive(self) -> object:
        """Return the next message, or None for one of a newer version.

        Raises:
            Unreachable: The connection has ended.
            Malformed: The message is invalid.
        """
        if (data := await self.pipe.receive()) is None:
            raise Unreachable("the connection to the terminal has ended")
        return self._decode(data)

    async def pass_on(self, data: bytes) -> None:
        """Send a message that a viewer has encoded; the other end judges it."""
        with suppress(Malformed):
            self._decode(data)
        await self.pipe.send(data)

    def _decode(self, data: bytes) -> object:
        message = ATTACH_MESSAGES.decode_untrusted(data, bytes_max=MESSAGE_BYTES_MAX)
        if isinstance(message, Keys) and message.typed:
            self.pipe.note_typing()
        return message


def words(text: str) -> str:
    """Cut a text to the size of a message's field."""
    return fit(text, 4 * WORDS_CHARS_MAX)


def closed_by(error: MeshError) -> Closed:
    """Return the message that reports an error."""
    return Closed(error.cause, words(error.message), words(error.hint))


def error_of(closed: Closed) -> MeshError:
    """Return the error that a message reports."""
    for kind in (NoSuchTerminal, OurFault, Unreachable):
        if closed.reason == kind.kind:
            return kind(closed.message, hint=closed.hint)
    return Refused(closed.message, reason=closed.reason, hint=closed.hint)


@dataclass(frozen=True, slots=True)
class Connector:
    """Connects to terminals.

    Attributes:
        serve_here: Serves a request for a terminal of this machine.
    """

    terminals: Terminals
    channels: Channels
    serve_here: Callable[[Wire, Enter, NodeId], Awaitable[None]]

    @asynccontextmanager
    async def open_wire(self, terminal: Terminal, request: Enter) -> AsyncIterator[tuple[Wire, Entered]]:
        """Connect during the block, and yield the wire with the first reply.

        Raises:
            MeshError: The terminal's machine refuses, or cannot be reached.
        """
        name = self.terminals.machine_name(terminal.node)
        async with (
            self._open_here(terminal.node, request)
            if self.terminals.is_here(terminal)
            else self._open_there(terminal.node, request) as wire
        ):
            yield wire, await _first_reply(wire, name)

    @asynccontextmanager
    async def _open_here(self, me: NodeId, request: Enter) -> AsyncIterator[Wire]:
        ours, theirs = channel_pair(me)

        async def serve() -> None:
            await self.serve_here(Wire(theirs), request, me)
            theirs.close_nowait("")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve)
            yield Wire(ours)
            nursery.cancel_scope.cancel()

    @asynccontextmanager
    async def _open_there(self, node: NodeId, request: Enter) -> AsyncIterator[Wire]:
        name, encoded = self.terminals.machine_name(node), ATTACH_MESSAGES.encode(request)
        async with open_with_retries(self.channels, node, name, PURPOSE_ATTACH, encoded) as channel:
            yield Wire(channel)


async def _first_reply(wire: Wire, machine: str) -> Entered:
    with trio.move_on_after(ANSWER_S):
        try:
            reply = await wire.receive()
        except Unreachable as closed:
            if why_missing(closed) == "refused":
                raise Refused(closed.message, reason="role") from None
            raise Unreachable(f"the link to {machine} was lost", hint="see hivemesh machine list") from None
        if isinstance(reply, Entered):
            return reply
        raise error_of(reply) if isinstance(reply, Closed) else PeerFault(f"{machine} sent an invalid reply")
    raise Unreachable(f"{machine} does not answer", hint="see hivemesh machine list")
