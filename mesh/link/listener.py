"""The listening port: accepts connections from members and from machines that join with an invite.

Unauthenticated clients never reach the websocket library: the request head is read and checked here, and every client
that is refused gets the same 404. An error in one connection never closes the port. An accepted connection runs in the
listener's tasks until its link ends.
"""

from __future__ import annotations

import errno
import logging
import math
import socket
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.errors import MeshError, OurFault, PortTaken, Refused
from mesh.link.handshake import Incompatible, Responder
from mesh.link.link import Link, confirm_link, run_link
from mesh.link.transport import JOIN_BYTES_MAX, JOIN_PATH, PIPED, SUBPROTOCOL, Pipe, open_server_pipe, remote_of, tune
from mesh.link.upgrade import (
    HEAD_BYTES_MAX,
    NOT_FOUND,
    PendingLimit,
    UpgradeRefused,
    UpgradeRequest,
    not_found_after_leaving,
    read_request_untrusted,
    upgrade_required,
)

HANDSHAKE_S = 5.0
"""Time limit from accepting a connection until it is a link, a join session or refused."""
JOIN_S = 120.0
"""Time limit for one machine that joins."""
LINGER_S = 1.0
"""Time for which data from a refused client is still read, so that a reset does not discard the answer."""
LINGER_BYTES_MAX = 256 * 1024
"""Maximum data that is still read from a refused client, so that a reset does not discard the answer."""
BACKLOG = 128
ACCEPT_PAUSE_S = 0.5
"""The pause after the system had no file descriptors or memory for a new connection."""

log = logging.getLogger(__name__)

_TRANSPORT = (MeshError, OSError, trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError)
_MISTAKES = (ArithmeticError, AssertionError, AttributeError, LookupError, RuntimeError, TypeError, ValueError)
"""Exceptions that a bug in this program may raise. They end only the connection that caused them, not the node."""


@dataclass(frozen=True, slots=True)
class ListenerHandlers:
    """Functions that the listener calls to serve connections.

    Attributes:
        responder: Makes the accepting side of one handshake.
        join_open: Returns whether machines that join are served now; if not, ``/join`` does not exist.
        join: Serves one joining machine; the pipe is closed afterwards. Until it calls the given function, the
            connection counts as unauthenticated and has HANDSHAKE_S; then it has JOIN_S.
        host_names: Names, in lower case, under which this machine is advertised.
        leaving_notice: Returns the encrypted record of this machine's leaving if a first handshake message comes from a
            member of a mesh that it has left; else None.
        has_web_server: True if this machine is advertised behind a web server.
    """

    responder: Callable[[], Responder]
    join_open: Callable[[], bool]
    join: Callable[[Pipe, Callable[[], None]], Awaitable[None]]
    host_names: Callable[[], Collection[str]]
    leaving_notice: Callable[[bytes], bytes | None] = lambda hello: None
    has_web_server: bool = False


async def open_listeners(addresses: Sequence[tuple[str, int]]) -> list[trio.SocketListener]:
    """Open the listening sockets.

    Args:
        addresses: Host and port of each. An empty host means every interface, IPv4 and IPv6, with one
            port. Port 0 means any free port.

    Returns:
        One listener per bound address; the caller closes them.

    Raises:
        PortTaken: Another program uses the port.
        OurFault: This machine does not have the address, or may not use the port.
    """
    listeners: list[trio.SocketListener] = []
    try:
        for host, port in addresses:
            families = [(socket.AF_INET, "0.0.0.0"), (socket.AF_INET6, "::")] if not host else await _resolve(host)
            chosen = port
            for family, address in families:
                listener = await _listen(family, address, chosen, optional=not host and bool(listeners))
                if listener is not None:
                    listeners.append(listener)
                    chosen = port or listener.socket.getsockname()[1]
    except MeshError:
        for listener in listeners:
            listener.socket.close()
        raise
    return listeners


async def _resolve(host: str) -> list[tuple[int, str]]:
    try:
        found = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except OSError as error:
        raise OurFault(f"cannot listen on {host}: {error.strerror or error}") from None
    return [(family, str(address[0])) for family, _, _, _, address in found]


async def _listen(family: int, address: str, port: int, *, optional: bool) -> trio.SocketListener | None:
    """Bind one address; None if it is optional and this system does not support its address family."""
    shown = f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    try:
        opened = trio.socket.socket(family, socket.SOCK_STREAM)
    except OSError as error:
        if optional and error.errno == errno.EAFNOSUPPORT:
            return None
        raise OurFault(f"cannot listen on {shown}: {error.strerror}") from None
    try:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        await opened.bind((address, port))
        opened.listen(BACKLOG)
    except OSError as error:
        opened.close()
        if error.errno == errno.EADDRINUSE:
            raise PortTaken(
                f"port {port} is taken: another program listens on {shown}",
                port=port,
                hint="stop that program, or choose another port with --listen HOST:PORT",
            ) from None
        if optional and error.errno == errno.EADDRNOTAVAIL:
            return None
        raise OurFault(f"cannot listen on {shown}: {error.strerror}") from None
    return trio.SocketListener(opened)


async def run_listener(
    listeners: Sequence[trio.SocketListener],
    handlers: ListenerHandlers,
    links: trio.MemorySendChannel[Link],
    *,
    piped: trio.MemoryReceiveChannel[trio.SocketStream] | None = None,
    clock: Callable[[], Now] = read_clock,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Accept and serve connections until cancelled.

    Args:
        listeners: From :func:`open_listeners`; closed on the way out.
        handlers: Functions that serve the connections.
        links: Receives the links that members open; while it is full, the next member waits, for at most HANDSHAKE_S.
        piped: Connections made by ssh or by hole punching. Those of ssh share the limits of one address.
        clock: Reads both clocks.
        task_status: Started when connections are accepted.

    If cancelled: every accepted connection is reset, and its link's ``closed`` is set.
    """
    port = _Port(handlers, links, clock)
    try:
        async with trio.open_nursery() as nursery:
            for listener in listeners:
                nursery.start_soon(port.accept, listener, nursery)
            if piped is not None:
                nursery.start_soon(port.accept_piped, piped, nursery)
            task_status.started()
    finally:
        for listener in listeners:
            listener.socket.close()


class _Port:
    """Serves the connections of all listening sockets."""

    def __init__(
        self, handlers: ListenerHandlers, links: trio.MemorySendChannel[Link], clock: Callable[[], Now]
    ) -> None:
        self._handlers = handlers
        self._links = links
        self._clock = clock
        self._admission = PendingLimit(has_web_server=handlers.has_web_server)
        self._unauthenticated: dict[int, trio.CancelScope] = {}

    async def accept(self, listener: trio.SocketListener, nursery: trio.Nursery) -> None:
        while True:
            try:
                stream = await listener.accept()
            except OSError as error:
                log.warning("cannot accept a connection: %s", error.strerror)
                await trio.sleep(ACCEPT_PAUSE_S)
            else:
                nursery.start_soon(self._guarded, stream)

    async def accept_piped(self, piped: trio.MemoryReceiveChannel[trio.SocketStream], nursery: trio.Nursery) -> None:
        async for stream in piped:
            nursery.start_soon(self._guarded, stream)

    async def _guarded(self, stream: trio.SocketStream) -> None:
        """Serve one connection; no error in it gets out, only cancellation."""
        remote = remote_of(stream)
        try:
            await self._admit(stream)
        except* _TRANSPORT as group:
            log.debug("connection from %s ended: %s", remote, group.exceptions[0])
        except* _MISTAKES:
            log.exception("a bug in this program ended a connection from %s", remote)
        finally:
            stream.socket.close()

    async def _admit(self, stream: trio.SocketStream) -> None:
        source = PIPED if stream.socket.family == socket.AF_UNIX else str(stream.socket.getpeername()[0])
        entry = self._admission.enter(source, self._clock().steady_s)
        if entry is None:
            return
        if entry.evicted in self._unauthenticated:
            self._unauthenticated.pop(entry.evicted).cancel()
        scope = self._unauthenticated[entry.number] = trio.CancelScope(deadline=trio.current_time() + HANDSHAKE_S)

        def accepted(more_s: float) -> None:
            self._unauthenticated.pop(entry.number, None)
            self._admission.leave(entry.number)
            scope.deadline = trio.current_time() + more_s

        try:
            with scope:
                tune(stream)
                await self._answer(stream, accepted)
        finally:
            self._unauthenticated.pop(entry.number, None)
            self._admission.leave(entry.number)

    async def _answer(self, stream: trio.SocketStream, accepted: Callable[[float], None]) -> None:
        head = await _read_head(stream)
        try:
            request = read_request_untrusted(head, self._handlers.host_names(), SUBPROTOCOL)
            if request.path == JOIN_PATH:
                await self._join(stream, head, accepted)
            else:
                await self._link(stream, head, request, accepted)
        except UpgradeRefused:
            await _reject(stream, NOT_FOUND)

    async def _join(self, stream: trio.SocketStream, head: bytes, accepted: Callable[[float], None]) -> None:
        if not self._handlers.join_open():
            raise UpgradeRefused("no invite is open")
        async with open_server_pipe(stream, head, bytes_max=JOIN_BYTES_MAX) as pipe:
            try:
                await self._handlers.join(pipe, lambda: accepted(JOIN_S))
            finally:
                await pipe.aclose()

    async def _link(
        self, stream: trio.SocketStream, head: bytes, request: UpgradeRequest, accepted: Callable[[float], None]
    ) -> None:
        responder = self._handlers.responder()
        try:
            reply = responder.accept_untrusted(request.hello)
        except Incompatible as refused:
            await _reject(stream, upgrade_required(refused.message))
            return
        except MeshError as refused:
            notice = self._handlers.leaving_notice(request.hello)
            if notice is None:
                raise UpgradeRefused(refused.message) from None
            await _reject(stream, not_found_after_leaving(notice))
            return
        async with open_server_pipe(stream, head) as pipe:
            await pipe.send(reply)
            try:
                session = responder.finish_untrusted(await pipe.receive())
            except Refused:
                # The peer has a network key and a certificate, so it gets the reason, encrypted with the handshake's
                # keys.
                if responder.refusal is not None:
                    await pipe.send(responder.refusal)
                    await pipe.aclose()
                raise
            link = await confirm_link(pipe, session, clock=self._clock)
            with suppress(trio.BrokenResourceError):
                await self._links.send(link)
                accepted(math.inf)
                await run_link(link)


async def _read_head(stream: trio.SocketStream) -> bytes:
    """Read a request up to the empty line after its headers; stops early at the size limit or the end of the stream."""
    head = b""
    while len(head) <= HEAD_BYTES_MAX and b"\r\n\r\n" not in head:
        more = await stream.receive_some(HEAD_BYTES_MAX)
        if not more:
            break
        head += more
    return head


async def _reject(stream: trio.SocketStream, answer: bytes) -> None:
    """Send the answer, then read on for a while: closing with unread data would reset the connection and lose the
    answer.
    """
    with suppress(trio.BrokenResourceError, trio.ClosedResourceError), trio.move_on_after(LINGER_S):
        await stream.send_all(answer)
        await stream.send_eof()
        left = LINGER_BYTES_MAX
        while left > 0 and (more := await stream.receive_some(HEAD_BYTES_MAX)):
            left -= len(more)
