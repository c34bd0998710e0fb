"""Port forwarding: each connection to a local port becomes a channel to the machine of a terminal."""

from __future__ import annotations

import math
import socket
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from mesh.base.errors import MeshError, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Channel
from node.base.messages.reach import PIECE_BYTES_MAX, Accepted, Connect, Piece
from node.base.peers.asking import was_turned_away
from node.terminals.reach.remote import REPLY_S, Requests, open_plain_nursery, receive, send

CONNECTIONS_MAX = 64
"""Connections of all ports that this machine forwards; further ones wait. A link has room for twice as many channels.
"""
BULK_MAX = 8
"""Connections with a large window and a low priority; the windows of more would leave no room for other channels."""
PAUSE_S = 0.1
"""Pause after the system has refused to accept a connection, and before one is tried again."""


class ConnectionBroken(Unreachable):
    """One end has reset a forwarded connection."""


async def splice(stream: trio.SocketStream, channel: Channel) -> None:
    """Copy in both directions until both have ended; the end of one is passed on as a half-close.

    Raises:
        MeshError: The connection or the channel broke.
    """

    async def outward() -> None:
        while data := await stream.receive_some(PIECE_BYTES_MAX):
            await send(channel, Piece(bytes(data)))
        await send(channel, Piece(b""))

    async def inward() -> None:
        while data := (await receive(channel, Piece, math.inf)).data:
            await stream.send_all(data)
        await stream.send_eof()

    async def copy(direction: Callable[[], Awaitable[None]]) -> None:
        try:
            await direction()
        except trio.BrokenResourceError:
            raise ConnectionBroken("the connection was reset") from None

    async with open_plain_nursery() as nursery:
        nursery.start_soon(copy, outward)
        nursery.start_soon(copy, inward)
    _linger(stream, reset=False)


def reset_unless_spliced(stream: trio.SocketStream) -> trio.SocketStream:
    """Make closing a connection reset it, unless :func:`splice` has ended well, so that a part never looks like the
    whole.
    """
    _linger(stream, reset=True)
    return stream


def _linger(stream: trio.SocketStream, *, reset: bool) -> None:
    with suppress(OSError):
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", reset, 0))


def _patience_s(error: MeshError, server_patience_s: float) -> float:
    """Return the time for which a connection that was not accepted is tried again."""
    # Closed channels hold their room until both ends know it, and other work may fill the link.
    if was_turned_away(error) or (isinstance(error, Unreachable) and error.reason == "limit"):
        return REPLY_S
    return server_patience_s if error.reason == "no_server" else 0


class Forwarder:
    """Forwards the connections of local ports."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._room = trio.Semaphore(CONNECTIONS_MAX)
        self._bulk = 0

    async def check(self, node: NodeId, id_: str, port: int) -> None:
        """Ask the machine of a terminal or task whether a port may be forwarded; raises its refusal."""
        async with self._requests.open(node, Connect(id_, port, check_only=True)) as channel:
            await receive(channel, Accepted)

    async def run(
        self,
        listeners: Sequence[trio.SocketListener],
        node: NodeId,
        id_: str,
        port: int,
        report: Callable[[MeshError | None], None],
        patience_s: float = 0,
    ) -> None:
        """Forward connections until cancelled.

        Args:
            listeners: The local port.
            node: Machine of the server.
            id_: Terminal or task on whose loopback the server listens.
            port: Port of the server.
            report: Called for each connection with the reason why it could not be made, or None.
            patience_s: Time for which a connection waits for the server to listen.
        """

        async def accept(listener: trio.SocketListener) -> None:
            while True:
                await trio.lowlevel.wait_readable(listener.socket)
                await self._room.acquire()
                started = False
                try:
                    with suppress(OSError), trio.move_on_after(PAUSE_S):
                        nursery.start_soon(
                            self._forward,
                            await listener.accept(),
                            Connect(id_, port, check_only=False),
                            node,
                            report,
                            patience_s,
                        )
                        started = True
                finally:
                    if not started:
                        self._room.release()
                await trio.sleep(0 if started else PAUSE_S)

        async with trio.open_nursery() as nursery:
            for listener in listeners:
                nursery.start_soon(accept, listener)

    async def _forward(
        self,
        stream: trio.SocketStream,
        request: Connect,
        node: NodeId,
        report: Callable[[MeshError | None], None],
        patience_s: float,
    ) -> None:
        bulk = self._bulk < BULK_MAX
        self._bulk += bulk
        begun_s = trio.current_time()
        try:
            async with reset_unless_spliced(stream):
                while error := await self._connect(stream, request, node, report, bulk=bulk):
                    if trio.current_time() - begun_s >= _patience_s(error, patience_s):
                        report(error)
                        return
                    await trio.sleep(PAUSE_S)
        finally:
            self._bulk -= bulk
            self._room.release()

    async def _connect(
        self,
        stream: trio.SocketStream,
        request: Connect,
        node: NodeId,
        report: Callable[[MeshError | None], None],
        *,
        bulk: bool,
    ) -> MeshError | None:
        """Carry a connection until it ends; returns the error if the other machine has not accepted it."""
        is_accepted = False
        try:
            async with self._requests.open(node, request, bulk=bulk) as channel:
                channel.keep()
                await receive(channel, Accepted)
                is_accepted = True
                report(None)
                await splice(stream, channel)
        except MeshError as error:
            if not is_accepted:
                return error
        return None
