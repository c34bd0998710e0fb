"""Connections of the outsiders' server: TLS, time limits and the request filter, in front of the HTTP
server hypercorn.
"""

from __future__ import annotations

import logging
import math
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, cast

import h11
import trio
from hypercorn.app_wrappers import ASGIWrapper
from hypercorn.config import Config
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.typing import ConnectionState

from mesh.base.errors import OurFault
from query.server.refusals import RefusalLog
from query.server.request_filter import REFUSED, Admitted, Hosts, Rejected, admit_untrusted

CONNECTIONS_MAX = 128
"""Connections open at one time; at the limit, further ones wait until one has been answered or evicted."""
EVICT_AFTER_S = 0.5
"""Seconds without a complete request after which a connection is closed while the server is at CONNECTIONS_MAX."""
REQUEST_TIME_S = 5.0
"""Time from the first byte of a request to its last, in seconds; a slower connection is closed."""
IDLE_TIME_S = 15.0
"""Time without a request, in seconds, after which a connection is closed."""
SEND_TIME_S = 2.0
"""Time for a client to receive an answer, in seconds; then its connection is closed."""
LINGER_TIME_S = 0.5
"""Time to read and discard data after a refused request, in seconds, so that its 404 arrives before the connection is
reset."""
LINGER_BYTES_MAX = 256 << 10
"""Bytes read and discarded after a refused request, so that its 404 arrives before the connection is reset."""
RECEIVE_BYTES = 16 << 10

_LOG = logging.getLogger(__name__)


@dataclass(eq=False, slots=True)
class _Connection:
    """One open connection.

    Attributes:
        idle_since_s: Time since which the server waits for the client; infinite while a request is being answered.
        scope: Cancels all its work. Without it, hypercorn would wait for its own idle limit after the client has left.
        is_closing: Its next request is its last, because the server is full.
    """

    idle_since_s: float = field(default_factory=trio.current_time)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    is_closing: bool = False


class Connections:
    """State shared by all connections.

    Args:
        app: The web application.
        hosts: The allowed Host headers.
        refusals: Logs why requests were rejected.
        tls: Encrypts every connection, if given.
    """

    def __init__(self, app: Any, hosts: Hosts, refusals: RefusalLog, tls: ssl.SSLContext | None) -> None:
        self._refusals = refusals
        self._tls = tls
        self._hosts = hosts
        self._app = ASGIWrapper(app)
        self._config = Config()
        self._config.include_server_header = False
        self._config.include_date_header = False
        self._config.keep_alive_timeout = 10 * IDLE_TIME_S
        self._config.h11_max_incomplete_size = 2 * RECEIVE_BYTES
        self._context = WorkerContext(None)
        self._open: set[_Connection] = set()
        self._one_closed = trio.Event()

    async def stop(self) -> None:
        """Close every connection as soon as it is idle."""
        await self._context.terminated.set()

    async def run_accept(self, listener: trio.SocketListener, start: Callable[..., None]) -> None:
        """Accept connections until cancelled; ``start`` runs each as a task that may outlast this call."""
        async with listener:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:
                    self._refusals.add_fault(OurFault(f"no connection can be accepted: {error.strerror}"))
                    await trio.sleep(EVICT_AFTER_S)
                    continue
                connection = _Connection()
                self._open.add(connection)
                start(self._handle, stream, connection)
                await self._make_room()

    async def _make_room(self) -> None:
        """Wait for a free place. Addresses play no part, because behind a proxy all clients have the same."""
        while len(self._open) >= CONNECTIONS_MAX:
            for connection in self._open:
                connection.is_closing = True
            idlest = min(self._open, key=lambda connection: connection.idle_since_s)
            left_s = idlest.idle_since_s + EVICT_AFTER_S - trio.current_time()
            if left_s <= 0:
                idlest.scope.cancel()
            self._one_closed = trio.Event()
            with trio.move_on_after(left_s if 0 < left_s < EVICT_AFTER_S else EVICT_AFTER_S):
                await self._one_closed.wait()

    async def _handle(self, stream: trio.SocketStream, connection: _Connection) -> None:
        """Serve one connection and close it; its errors are logged and do not affect other connections."""
        try:
            with connection.scope:
                guarded = _GuardedStream(
                    await self._secure(stream), stream.socket, self._hosts, self._refusals, connection
                )
                server = TCPServer(self._app, self._config, self._context, ConnectionState({}), cast("Any", guarded))
                await server.run()
        except* (
            OSError,
            trio.BrokenResourceError,
            trio.ClosedResourceError,
            trio.BusyResourceError,
            h11.ProtocolError,
        ) as lost:
            _LOG.info("a client's connection ended early: %s", type(lost.exceptions[0]).__name__)
        finally:
            self._open.remove(connection)
            self._one_closed.set()
            await trio.aclose_forcefully(stream)

    async def _secure(self, stream: trio.SocketStream) -> trio.abc.Stream:
        """Complete the TLS handshake, if the server encrypts.

        Raises:
            trio.BrokenResourceError: The handshake failed, or took longer than REQUEST_TIME_S.
        """
        if self._tls is None:
            return stream
        secured = trio.SSLStream(stream, self._tls, server_side=True, https_compatible=True)
        with trio.move_on_after(REQUEST_TIME_S), suppress(trio.BrokenResourceError):
            await secured.do_handshake()
            return secured
        self._refusals.add("tls")
        raise trio.BrokenResourceError


class _GuardedStream:
    """Stream for hypercorn that passes on only filtered requests and limits the time of every operation.

    Args:
        stream: The connection.
        socket: Its socket, from which hypercorn reads the addresses.
        hosts: The allowed Host headers.
        refusals: Logs why requests were rejected.
        connection: Its entry among the open connections.
    """

    def __init__(
        self,
        stream: trio.abc.Stream,
        socket: trio.socket.SocketType,
        hosts: Hosts,
        refusals: RefusalLog,
        connection: _Connection,
    ) -> None:
        self._stream = stream
        self._hosts = hosts
        self._refusals = refusals
        self._connection = connection
        self._buffer = b""
        self._rejected = False
        self._drained = trio.Event()
        self._closed = trio.Event()
        self.socket = socket

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Wait for the next complete request and return its rebuilt bytes; empty at the end of the connection.

        Raises:
            trio.ClosedResourceError: The connection was closed by this process.
        """
        del max_bytes
        while not self._rejected:
            verdict = admit_untrusted(self._buffer, self._hosts) if self._buffer else None
            if isinstance(verdict, Admitted):
                self._buffer = self._buffer[verdict.used :]
                self._connection.idle_since_s = math.inf
                return verdict.as_last() if self._connection.is_closing else verdict.data
            if isinstance(verdict, Rejected):
                self._refusals.add(verdict.reason, verdict.detail)
                self._rejected, self._buffer = True, b""
                return REFUSED
            with suppress(trio.BrokenResourceError):
                if await self._receive_more():
                    continue
            self._connection.scope.cancel()
            return b""
        await self._drain()
        await self._closed.wait()
        return b""

    async def _receive_more(self) -> bool:
        """Receive more data into the buffer; False if the client has closed the connection or a time limit
        has passed.
        """
        if not self._buffer:
            with trio.move_on_after(IDLE_TIME_S):
                self._buffer = bytes(await self._stream.receive_some(RECEIVE_BYTES))
            return bool(self._buffer)
        with trio.move_on_after(REQUEST_TIME_S):
            while admit_untrusted(self._buffer, self._hosts) is None:
                more = bytes(await self._stream.receive_some(RECEIVE_BYTES))
                if not more:
                    return False
                self._buffer += more
            return True
        return False

    async def _drain(self) -> None:
        """Discard data that follows a refused request, up to a limit, so that a reset does not destroy the 404."""
        left = LINGER_BYTES_MAX
        try:
            with trio.move_on_after(LINGER_TIME_S):
                while left > 0 and (more := await self._stream.receive_some(RECEIVE_BYTES)):
                    left -= len(more)
        finally:
            self._drained.set()

    async def send_all(self, data: bytes) -> None:
        """Send data, or break the connection if the client does not receive it in time.

        Raises:
            trio.BrokenResourceError: The client was too slow, or has closed the connection.
        """
        with trio.move_on_after(SEND_TIME_S, shield=True):
            await self._stream.send_all(data)
            self._connection.idle_since_s = trio.current_time()
            return
        raise trio.BrokenResourceError

    async def send_eof(self) -> None:
        """Signal the end of the data to the client; TLS cannot close one direction."""
        if isinstance(self._stream, trio.SocketStream):
            await self._stream.send_eof()

    async def aclose(self) -> None:
        """Close the connection; after a refused request, wait until the client's remaining data is discarded."""
        if self._rejected:
            with trio.move_on_after(2 * LINGER_TIME_S, shield=True):
                await self._drained.wait()
        await trio.aclose_forcefully(self._stream)
        self._closed.set()
