"""Connections of the HTTP interface: TLS, limits of number and time, and the request filter, in front of hypercorn."""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Any, cast

import trio
from hypercorn.app_wrappers import ASGIWrapper
from hypercorn.config import Config
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.typing import ConnectionState

from node.base.supervisor import report_bug
from node.base.system.processes import state_and_start
from node.web.listener_rules import Entrance
from node.web.request_filter import BODY_BYTES_MAX, Head, Invalid, read_head_untrusted
from node.web.route import encode
from node.web.socket_owner import Peer, find_peer
from node.web.tokens import Token

CONNECTIONS_MAX = 192
"""Connections of one listener; a further one replaces the one that has waited longest for a request, or is closed."""
REQUEST_S = 10.0
"""Seconds from the first byte of a request to its last; a slower connection is closed."""
IDLE_S = 30.0
"""Seconds without a request after which a connection is closed."""
SEND_S = 10.0
"""Seconds in which a client must take each 64 KiB of a reply; then its connection is closed."""
LINGER_S = 1.0
"""Seconds for which input is discarded after an invalid request, so that a reset does not destroy the reply."""
PIECE_BYTES = 64 << 10

_log = logging.getLogger(__name__)


class Connection:
    """One connection, as the stream for hypercorn: it passes on one filtered request at a time.

    Attributes:
        scope: Cancels all work of the connection; its deadline is the time limit that applies now.
        socket: The socket, from which hypercorn reads the addresses.
    """

    def __init__(
        self, stream: trio.SocketStream, entrance: Entrance, lookups: trio.CapacityLimiter, forwarded_for: str = ""
    ) -> None:
        self.entrance = entrance
        self.scope = trio.CancelScope(deadline=trio.current_time() + IDLE_S)
        self.socket = stream.socket
        self._stream: trio.abc.Stream = (
            stream
            if entrance.tls is None
            else trio.SSLStream(stream, entrance.tls, server_side=True, https_compatible=True)
        )
        self._is_forwarded = bool(forwarded_for)
        self._client = (forwarded_for, 0) if forwarded_for else stream.socket.getpeername()[:2]
        self._lookups = lookups
        self._buffer = b""
        self._peer: Peer | None = None
        self._sending = trio.CancelScope()
        self._answered = trio.Event()
        self._answered.set()

    async def peer(self, *, fresh: bool) -> Peer:
        """Find the other end; without ``fresh``, an earlier finding will do if its processes still run."""
        if self._is_forwarded:
            return Peer("remote")
        if fresh or self._peer is None or not self._peer.pids or _running(self._peer) != self._peer:
            try:
                addresses = self._client, self.socket.getsockname()[:2]
                self._peer = _running(
                    await trio.to_thread.run_sync(find_peer, *addresses, os.getuid(), limiter=self._lookups)
                )
            except OSError:
                self._peer = Peer("unknown")
        return self._peer

    def is_allowed(self) -> bool:
        """Return whether the listener serves the client's address."""
        return self.entrance.allows_client(self._client[0])

    def note_use(self, token: Token) -> None:
        """Tell the listener's owner of a token's use.

        Raises:
            Refused: It does not accept the token from this address.
        """
        if self.entrance.on_use is not None:
            self.entrance.on_use(token, self._client[0])

    def answered(self) -> None:
        """Note that the reply to the last request is complete."""
        self.scope.deadline = trio.current_time() + IDLE_S
        self._answered.set()

    def abort(self) -> None:
        """End the connection, also a send that hypercorn shields."""
        self.scope.cancel()
        self._sending.cancel()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Wait for the next request and return its rebuilt bytes. A client that leaves cancels the work on its last
        one.
        """
        with suppress(trio.BrokenResourceError):
            if self._buffer or await self._receive():
                await self._answered.wait()
                if request := await self._read_request():
                    self.scope.deadline, self._answered = math.inf, trio.Event()
                    return request
        self.abort()
        return b""

    async def _receive(self) -> bool:
        piece = await self._stream.receive_some(PIECE_BYTES)
        self._buffer += piece
        return bool(piece)

    async def _read_request(self) -> bytes:
        self.scope.deadline = trio.current_time() + REQUEST_S
        while (head := read_head_untrusted(self._buffer, self.entrance)) is None:
            if not await self._receive():
                return b""
        if not isinstance(head, Head):
            await self._refuse(head)
            return b""
        end = head.used + head.length
        while len(self._buffer) < end:
            if not await self._receive():
                return b""
        body, self._buffer = self._buffer[head.used : end], self._buffer[end:]
        return head.rebuilt + body

    async def _refuse(self, invalid: Invalid) -> None:
        body = encode({"error": {"kind": "refused", "message": invalid.message, "hint": "", "reason": invalid.reason}})
        head = (
            f"HTTP/1.1 {invalid.status} {HTTPStatus(invalid.status).phrase}\r\ncontent-type: application/json\r\n"
            f"content-length: {len(body)}\r\n"
        )
        await self.send_all(
            f"{head}x-content-type-options: nosniff\r\ncache-control: no-store\r\nconnection: close\r\n\r\n".encode()
            + body
        )
        await self.send_eof()
        left = 16 * BODY_BYTES_MAX
        with trio.move_on_after(LINGER_S):
            while left > 0 and (piece := await self._stream.receive_some(PIECE_BYTES)):
                left -= len(piece)

    async def send_part(self, data: bytes, *, chunked: bool) -> None:
        """Send part of a body whose start hypercorn has sent; going through it would double the cost of an event for
        each page.

        If cancelled: the part is sent whole, or the connection is ended.
        """
        try:
            await self.send_all(b"%x\r\n%s\r\n" % (len(data), data) if chunked else data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            self.abort()
            await trio.lowlevel.checkpoint()

    async def send_all(self, data: bytes) -> None:
        """Send data; only its time limit and :meth:`abort` interrupt it.

        Raises:
            trio.BrokenResourceError: The client was too slow or has left, or the connection was ended.
        """
        with trio.CancelScope(shield=True) as self._sending:
            for at in range(0, len(data), PIECE_BYTES):
                if self.scope.cancel_called:
                    break
                self._sending.deadline = trio.current_time() + SEND_S
                await self._stream.send_all(data[at : at + PIECE_BYTES])
            else:
                return
        self.abort()
        raise trio.BrokenResourceError

    async def send_eof(self) -> None:
        """Signal the end of the data; TLS cannot close one direction."""
        if isinstance(self._stream, trio.SocketStream):
            await self._stream.send_eof()

    async def aclose(self) -> None:
        """Close the connection."""
        self.abort()
        await trio.aclose_forcefully(self._stream)


def _running(peer: Peer) -> Peer:
    """Leave out processes that have ended, such as a child that had the socket until its ``exec``."""
    pids = tuple(pid for pid in peer.pids if state_and_start(pid)[0])
    return Peer(peer.place, pids) if pids or not peer.pids else Peer("unknown")


class Connections:
    """The open connections of all listeners.

    Args:
        app: The ASGI application; it finds the :class:`Connection` in the state of its scope.
    """

    def __init__(self, app: Callable[..., Awaitable[None]]) -> None:
        self._app = ASGIWrapper(app)
        self._config = Config()
        self._config.include_server_header = False
        self._config.keep_alive_timeout = 10 * IDLE_S
        self._config.h11_max_incomplete_size = 2 * PIECE_BYTES
        self._config.errorlog = _log
        self._context = WorkerContext(None)
        self._lookups = trio.CapacityLimiter(2)
        self._open: set[Connection] = set()

    async def accept(
        self, stream: trio.SocketStream, entrance: Entrance, nursery: trio.Nursery, forwarded_for: str = ""
    ) -> None:
        """Start serving a connection, if there is room for it; ``forwarded_for`` is the client behind a relay."""
        others = [one for one in self._open if one.entrance is entrance and not one.scope.cancel_called]
        if len(others) >= CONNECTIONS_MAX:
            idlest = min(others, key=lambda one: one.scope.deadline)
            if idlest.scope.deadline == math.inf:
                return await trio.aclose_forcefully(stream)
            idlest.abort()
        try:
            connection = Connection(stream, entrance, self._lookups, forwarded_for)
        except OSError:  # The client has reset it.
            return await trio.aclose_forcefully(stream)
        if not connection.is_allowed():
            return await trio.aclose_forcefully(stream)
        self._open.add(connection)
        nursery.start_soon(self._serve, connection)

    async def _serve(self, connection: Connection) -> None:
        server = TCPServer(
            self._app, self._config, self._context, ConnectionState({"connection": connection}), cast("Any", connection)
        )
        try:
            with connection.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(server.run)
                    try:
                        await trio.sleep_forever()
                    finally:
                        connection.abort()
        except* (OSError, trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError):
            _log.debug("a connection of the HTTP interface ended early")
        except* Exception as group:  # A fault of the HTTP library must not stop the node.
            report_bug("a connection of the HTTP interface", group)
        finally:
            self._open.remove(connection)
            await connection.aclose()
