"""A websocket connection as a pipe of whole messages: the only module that uses trio_websocket and the libraries below
it.

Three things are implemented here, because the library's way does not fit:

* *Framing.* The library performs the upgrade; after it, :mod:`mesh.link.websocket` splits the socket's bytes into
  messages, in the task that receives, without a queue in between. A client must mask what it sends, so that no script
  in a browser can choose the bytes on the wire (RFC 6455, section 10.3). A link sends ciphertext under a key that no
  outsider knows, so its mask is all zeros, which is valid, accepted by every server, and costs nothing.
* *Isolation.* An unauthenticated client can make the library's reader raise nearly any exception, which would end the
  nursery of every other connection. So the reader runs isolated, and gets no byte after the upgrade.
* *Closing.* It takes at most CLOSE_S whatever the peer does; then the socket is reset.

Per-message compression is never offered or accepted: secrets must not be compressed
together with text an attacker chose.

Source: docs/internals/decisions/0010-link.md and 0018-link-speed.md; docs/internals/protocol.md, section 4.
"""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import cast

import h11
import trio
import trio_websocket
from wsproto.utilities import ProtocolError

from mesh.base.crypto import STREAM_OVERHEAD_BYTES
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.ports import KEPT_S_MAX
from mesh.base.printable import one_line
from mesh.link.frames import PAYLOAD_BYTES_MAX
from mesh.link.send_window import UNSENT_BYTES_MIN
from mesh.link.upgrade import NOT_FOUND, read_notice_untrusted
from mesh.link.websocket import BINARY, CLOSE, NORMAL_CLOSURE, PING, PONG, TEXT, FrameBuffer, frame_head

SUBPROTOCOL = "hivemesh.v1"
MESH_PATH = "/mesh"
JOIN_PATH = "/join"
PIPED = "ssh"
"""Stands for the address of a peer whose connection comes through ssh, on a Unix socket."""
HELLO_HEADER = "Hivemesh-Hello"
MESSAGE_BYTES_MAX = PAYLOAD_BYTES_MAX + STREAM_OVERHEAD_BYTES
"""The largest message of a link; a larger one ends the link."""
JOIN_BYTES_MAX = 64 * 1024
"""The largest message from a machine that joins."""
CLOSE_S = 2.0
"""Time that closing waits for the peer's answer; after that the socket is reset."""
RECEIVE_BUFFER_BYTES = 512 * 1024
"""Size of a read: two large messages. The library's 4 KiB reads would cost three times as much."""
KEPT_BYTES = 4 * 1024 * 1024
"""Size of the block that :func:`keep_freed_memory` frees: more than the buffers of a few payloads in progress."""
FRAMES_A_TURN_MAX = 8
"""Maximum number of frames of one read that are returned before other tasks may run."""
USER_TIMEOUT_MS = 30_000
"""The system ends a connection if sent data is not acknowledged for this long, unless it has kept channels."""
RETRANSMIT_MS_MAX = 4_000
"""Longest pause between two retransmissions on a connection with kept channels. Linux takes it since 6.15; elsewhere
the pause doubles during a gap, up to two minutes."""
KEEPALIVE_S = 15
"""After this long without data the system probes the connection."""
REFUSAL_CHARS_MAX = 200
"""The text of a refusal by a machine with another version is cut to this length before it is shown."""
UPGRADE_BYTES_MAX = 256 * 1024
"""Maximum data read before the upgrade completes; without a limit, the library would store
an endless answer in memory."""

Stream = trio.SocketStream | trio.SSLStream[trio.SocketStream]

_HEAD_END = b"\r\n\r\n"
_SWITCHING = b"HTTP/1.1 101"

_WEB_SERVER_MENDS = {
    400: "if that port expects TLS, write the address as wss://NAME/PATH",
    404: "check name and path, and let that server pass websockets on to the node",
    **dict.fromkeys((301, 302, 307, 308), "no redirect is followed; write the final address, as wss://NAME/PATH"),
    **dict.fromkeys((502, 503, 504), "that server does not reach the node; start it, there: hivemesh up -d"),
}
_PASS_ON = (
    "the web server before it must pass on the headers Upgrade and Connection and strip its path, "
    "and the setting advertise there must have its name"
)

_LIBRARY_FAULTS = (
    trio_websocket.HandshakeError,
    trio_websocket.ConnectionClosed,
    ProtocolError,
    h11.ProtocolError,
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    OSError,
    ArithmeticError,
    AssertionError,
    AttributeError,
    LookupError,
    TypeError,
    ValueError,
)
"""Exceptions the library raises on malformed input: its own, and those of code that does not expect such input."""


class NotAdmitted(Refused):
    """The other machine answered a request for a link with the 404 for unauthenticated clients.

    Args:
        notice: The encrypted record of its leaving, untrusted, if it has left this mesh; else empty.
    """

    def __init__(self, message: str, *, notice: bytes, hint: str = "") -> None:
        super().__init__(message, reason="not_let_in", hint=hint)
        self.notice = notice


class WebServerAnswer(NotAdmitted):
    """A web server answered in place of a node."""


class PipeLost(Unreachable):
    """The connection ended."""

    def __init__(self, message: str = "the connection ended") -> None:
        super().__init__(message)


# The builds of Python by conda-forge and uv lack these names.
_TCP_NOTSENT_LOWAT = 0x201 if sys.platform == "darwin" else 25
_TCP_USER_TIMEOUT = 18
_TCP_RTO_MAX_MS = 44


def _below_tls(stream: Stream) -> trio.SocketStream:
    return stream.transport_stream if isinstance(stream, trio.SSLStream) else stream


class _Wire(trio.abc.Stream):
    """The socket, as the library sees it: for the library, the data ends with the upgrade; :meth:`read` returns the
    rest.

    Args:
        stream: A connected stream.
        request: On the accepting side, the head of the request, which is all that the library reads.
    """

    def __init__(self, stream: Stream, request: bytes = b"") -> None:
        self._stream = stream
        self._socket = _below_tls(stream).socket
        self._request = request
        self._head = b""
        self._sending = trio.StrictFIFOLock()
        self._upgraded = bool(request)
        self.behind_head = b""
        self.received_bytes = 0

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Read for the library. After the head of a successful upgrade this never returns."""
        if self._request:
            request, self._request = self._request, b""
            return request
        if self._upgraded:
            await trio.sleep_forever()
        data = await self.read(max_bytes)
        self._head += data
        if len(self._head) > UPGRADE_BYTES_MAX:
            raise trio.BrokenResourceError("the answer to the upgrade request is too long")
        end = self._head.find(_HEAD_END)
        if end < 0 or not self._head.startswith(_SWITCHING):
            return data
        self._upgraded = True
        self.behind_head = self._head[end + len(_HEAD_END) :]
        return data[: len(data) - len(self.behind_head)]

    async def read(self, max_bytes: int | None = RECEIVE_BUFFER_BYTES) -> bytes:
        """Read what has arrived; empty at the end of the stream."""
        data = bytes(await self._stream.receive_some(max_bytes))
        self.received_bytes += len(data)
        return data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        try:
            self._sending.acquire_nowait()  # Unlike acquire(), it does not let all other tasks run first.
        except trio.WouldBlock:
            await self._sending.acquire()
        try:
            await self._stream.send_all(data)
        finally:
            self._sending.release()

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()

    def set_tcp_option(self, option: int, value: int) -> None:
        """Set an option, unless the kernel or the kind of socket lacks it."""
        with suppress(OSError):
            self._socket.setsockopt(socket.IPPROTO_TCP, option, value)

    def has_web_server(self) -> bool:
        """Return whether the answer to the upgrade has passed a web server: a node sends neither of these headers."""
        head = self._head.partition(_HEAD_END)[0].lower()
        return b"\r\nserver:" in head or b"\r\nvia:" in head

    def local_host(self) -> str:
        """Return this machine's IP address on the connection; empty if it has none."""
        with suppress(OSError):
            if isinstance(name := self._socket.getsockname(), tuple):
                return str(name[0]).removeprefix("::ffff:").partition("%")[0]
        return ""

    def abort(self) -> None:
        """Reset the connection now; unsent data is lost."""
        with suppress(OSError):
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self._socket.close()


class _ReaderGuard:
    """Passed to the library in place of a nursery: runs its reader so that an exception in it affects only this
    connection.

    Args:
        nursery: The nursery that really runs the reader.
    """

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self.upgrading = trio.CancelScope()
        self.fault: BaseException | None = None

    def start_soon(self, reader: Callable[[], Awaitable[None]]) -> None:
        """Start the library's reader."""
        self._nursery.start_soon(self._run, reader)

    async def _run(self, reader: Callable[[], Awaitable[None]]) -> None:
        try:
            await reader()
        except _LIBRARY_FAULTS as fault:
            self.fault = fault
        finally:
            # Without its reader, the library would wait for ever for the upgrade to complete.
            self.upgrading.cancel()


class Pipe:
    """Sends and receives whole binary messages, in order.

    Made by :func:`open_client_pipe` and :func:`open_server_pipe`.

    Attributes:
        remote: The peer's address and port, as text.
        is_client: True if this side opened the connection.
        local_host: This machine's IP address on the connection, or empty.
    """

    def __init__(self, wire: _Wire, remote: str, *, is_client: bool, bytes_max: int) -> None:
        self._wire = wire
        self._frames = FrameBuffer(masked=not is_client, bytes_max=bytes_max, first=wire.behind_head)
        self._turn = 0
        self._pong = b""
        self._closing = self._peer_closed = False
        self.remote = remote
        self.is_client = is_client
        self.local_host = wire.local_host()
        self.has_web_server = wire.has_web_server()

    @property
    def received_bytes(self) -> int:
        """Number of bytes that have arrived so far, those of incomplete messages included."""
        return self._wire.received_bytes

    def limit_unsent(self, bytes_max: int) -> None:
        """Bound the data that waits unsent in the socket."""
        self._wire.set_tcp_option(_TCP_NOTSENT_LOWAT, bytes_max)

    def keep(self) -> None:
        """Make the kernel hold on to the connection during a gap, and go on soon after it."""
        if sys.platform == "linux":
            self._wire.set_tcp_option(_TCP_USER_TIMEOUT, int(KEPT_S_MAX * 1000))
            self._wire.set_tcp_option(_TCP_RTO_MAX_MS, RETRANSMIT_MS_MAX)

    async def send(self, message: bytes) -> None:
        """Send one message; waits while the connection is congested.

        Args:
            message: At most MESSAGE_BYTES_MAX bytes.

        Raises:
            PipeLost: The connection ended.

        If cancelled: the message may be partly sent; the pipe must then be closed.
        """
        if self._closing or self._peer_closed:
            raise PipeLost
        pong, self._pong = self._pong, b""
        try:
            await self._wire.send_all(pong + frame_head(BINARY, len(message), masked=self.is_client) + message)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise PipeLost from None

    async def receive(self) -> bytes:
        """Wait for the next message; one task at a time.

        Returns:
            The message, at most as long as the pipe's limit.

        Raises:
            PipeLost: The connection ended.
            PeerFault: The peer sent text, too long a message, or a malformed frame.

        If cancelled: nothing is lost.
        """
        while not self._peer_closed:
            kind, body = await self._frame()
            if kind == BINARY:
                return body
            if kind == TEXT:
                raise PeerFault("the peer sent a text message where only binary ones are allowed")
            if kind == PING:
                # The answer is sent with the next message, so that the reader never waits for the peer; only the newest
                # PING is answered.
                self._pong = frame_head(PONG, len(body), masked=self.is_client) + body
            elif kind == CLOSE:
                self._peer_closed = True
                await self._send_close()
        raise PipeLost

    async def _frame(self) -> tuple[int, bytes]:
        self._turn = (self._turn + 1) % FRAMES_A_TURN_MAX
        await (trio.lowlevel.checkpoint_if_cancelled if self._turn else trio.lowlevel.checkpoint)()
        while (frame := self._frames.next_untrusted()) is None:
            try:
                data = await self._wire.read()
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                raise PipeLost from None
            if not data:
                raise PipeLost
            self._frames.add(data)
        return frame

    async def _send_close(self) -> None:
        """Send a close frame once, for at most CLOSE_S. Nothing is sent after it, even if that fails."""
        if self._closing:
            return
        self._closing = True
        with trio.move_on_after(CLOSE_S), suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await self._wire.send_all(frame_head(CLOSE, len(NORMAL_CLOSURE), masked=self.is_client) + NORMAL_CLOSURE)

    async def aclose(self) -> None:
        """Close the websocket properly, for at most CLOSE_S, then reset it; a second call does nothing.

        If cancelled: the connection is reset at once.
        """
        try:
            with trio.move_on_after(CLOSE_S), suppress(PipeLost, PeerFault, trio.BusyResourceError):
                first = not self._closing
                await self._send_close()
                while first:
                    await self.receive()
        finally:
            self.abort()

    def abort(self) -> None:
        """Reset the connection; tasks waiting in ``send`` or ``receive`` get PipeLost."""
        self._wire.abort()


def keep_freed_memory() -> None:
    """Make the C library reuse the buffers that links free constantly, instead of returning them to the system.

    glibc keeps up to twice the size of the largest mapped block that was ever freed. With a lower limit, each buffer of
    a large payload is mapped and cleared anew, which halves the speed of bulk data. The block allocated here is never
    written to, so it costs nothing; other C libraries are not affected.
    """
    bytes(KEPT_BYTES)


def tune(stream: trio.SocketStream) -> None:
    """Set the socket options that detect a lost peer and keep the kernel's queue short. trio itself sets TCP_NODELAY.

    Without TCP_USER_TIMEOUT, a peer that vanished is noticed only after many minutes of retransmission.
    """
    for level, option, value in (
        (socket.SOL_SOCKET, "SO_KEEPALIVE", 1),
        (socket.IPPROTO_TCP, "TCP_KEEPIDLE", KEEPALIVE_S),
        (socket.IPPROTO_TCP, "TCP_USER_TIMEOUT", USER_TIMEOUT_MS),
    ):
        if hasattr(socket, option):
            with suppress(OSError):
                stream.setsockopt(level, getattr(socket, option), value)
    with suppress(OSError):
        stream.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, UNSENT_BYTES_MIN)


def remote_of(stream: trio.SocketStream) -> str:
    """Format a peer's address and port; "unknown" if the connection is already gone."""
    if stream.socket.family == socket.AF_UNIX:
        return PIPED
    try:
        host, port = stream.socket.getpeername()[:2]
    except OSError:
        return "unknown"
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


@asynccontextmanager
async def _open_pipe(
    stream: Stream,
    request: bytes,
    upgrade: Callable[[_ReaderGuard, _Wire], Awaitable[trio_websocket.WebSocketConnection]],
    bytes_max: int,
    remote: str = "",
) -> AsyncIterator[Pipe]:
    """Open the websocket, and run the library's reader while the pipe is in use.

    A MeshError is raised outside the nursery, so that the caller gets it directly and not in an exception group.
    """
    failure: MeshError | None = None
    keep_freed_memory()
    remote = remote or remote_of(_below_tls(stream))
    wire = _Wire(stream, request)
    async with trio.open_nursery() as nursery:
        guard = _ReaderGuard(nursery)
        try:
            connection = None
            with guard.upgrading, suppress(*_LIBRARY_FAULTS):
                connection = await upgrade(guard, wire)
            if connection is None:
                raise _refusal(guard.fault, remote, wire)
            yield Pipe(wire, remote, is_client=not request, bytes_max=bytes_max)
        except MeshError as error:
            failure = error
        finally:
            wire.abort()
            nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure


def _refusal(fault: BaseException | None, remote: str, wire: _Wire) -> MeshError:
    """Make the error that describes why the websocket was not opened."""
    if not isinstance(fault, trio_websocket.ConnectionRejected):
        if not wire.received_bytes:
            return PipeLost(f"{remote} closed the connection without an answer; it may be overloaded")
        return PipeLost(f"{remote} did not answer with the hivemesh protocol")
    if fault.status_code == 426:
        reason_shown = one_line(bytes(fault.body or b"").decode("ascii", errors="replace"), REFUSAL_CHARS_MAX)
        return Refused(f"{remote}: {reason_shown}", reason="version", hint="update hivemesh on the older machine")
    status, notice = fault.status_code, read_notice_untrusted(fault.headers)
    if status != 404 or bytes(fault.body or b"") != NOT_FOUND.partition(_HEAD_END)[2]:
        return WebServerAnswer(
            f"{remote} is a web server that answers with HTTP status {status}",
            notice=notice,
            hint=_WEB_SERVER_MENDS.get(status, ""),
        )
    hint = _PASS_ON if wire.has_web_server() else ""
    return NotAdmitted(f"{remote} refuses connections from this machine", notice=notice, hint=hint)


def open_client_pipe(
    stream: Stream,
    host: str,
    path: str,
    headers: list[tuple[bytes, bytes]],
    *,
    bytes_max: int = MESSAGE_BYTES_MAX,
    remote: str = "",
) -> AbstractAsyncContextManager[Pipe]:
    """Open a websocket as a client.

    Args:
        stream: A connected stream; it is closed on exit.
        host: Value of the Host header.
        path: Path of the request.
        headers: Additional headers.
        remote: The peer's address, where that of the socket does not lead to it.
        bytes_max: The largest message to accept.

    Returns:
        A context manager that returns the pipe. There is no time limit: the caller sets one.

    Raises:
        Refused: The server answered, but not with an upgrade.
        PipeLost: The server does not use this protocol, or closed the connection.
    """

    async def upgrade(guard: _ReaderGuard, wire: _Wire) -> trio_websocket.WebSocketConnection:
        return await trio_websocket.wrap_client_stream(
            cast("trio.Nursery", guard),
            cast("trio.SocketStream", wire),
            host,
            path,
            subprotocols=[SUBPROTOCOL],
            extra_headers=headers,
        )

    return _open_pipe(stream, b"", upgrade, bytes_max, remote)


def open_server_pipe(
    stream: trio.SocketStream, request: bytes, *, bytes_max: int = MESSAGE_BYTES_MAX
) -> AbstractAsyncContextManager[Pipe]:
    """Accept a websocket request as a server.

    Args:
        stream: A connected stream; it is closed on exit.
        request: The head of the request: already read from the stream and checked, with nothing after it.
        bytes_max: The largest message to accept.

    Returns:
        A context manager that returns the pipe. There is no time limit: the caller sets one.

    Raises:
        PipeLost: The client closed the connection.
    """

    async def upgrade(guard: _ReaderGuard, wire: _Wire) -> trio_websocket.WebSocketConnection:
        asked = await trio_websocket.wrap_server_stream(cast("trio.Nursery", guard), cast("trio.SocketStream", wire))
        return await asked.accept(subprotocol=SUBPROTOCOL)

    return _open_pipe(stream, request, upgrade, bytes_max)
