"""Opens a websocket to one address: by TCP or through the HTTP proxy, and with TLS for ``wss://``.

The direct way has a head start, so a proxy that is wrong or out of reach takes nothing away. No redirect is followed.
If another machine sent a host name, each address that it resolves to is checked like one it had sent directly.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import ssl
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Protocol

import trio

from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.base.tls_client import client_context
from mesh.link.address import Address
from mesh.link.http_proxy import PROXY, SET_PROXY, Blocked, Proxy
from mesh.link.transport import (
    MESSAGE_BYTES_MAX,
    NotAdmitted,
    Pipe,
    PipeLost,
    Stream,
    WebServerAnswer,
    open_client_pipe,
    tune,
)

HEAD_START_S = 0.5
"""Time for which only the direct way is tried; if it fails earlier, the proxy is asked at once."""
NOT_TRIED = "not_tried"
"""Reason of the error for an address that the policy does not allow at present."""
RESOLVED_MAX = 4
"""Maximum number of addresses of one host name that are tried, one after the other."""
MAY_BE_DENIED = "local_network"
"""Reason for "no route to host", which can also mean a denial since macOS 15 (Apple's technical note TN3179)."""
_DARWIN = sys.platform == "darwin"


class AddressPolicy(Protocol):
    """Decides which addresses sent by other machines may be tried, and is notified of failures."""

    def allows(self, address: str, given: str) -> bool:
        """Return whether to connect now to ``IP:PORT``, to which ``given`` has led; True counts as an attempt."""
        ...

    def allows_proxy(self, given: str) -> bool:
        """Return whether an address may go to the proxy, where this machine cannot see what it resolves to."""
        ...

    def failed(self, address: str) -> None:
        """Record that no machine proved its key at this address."""
        ...


class NotTried(Unreachable):
    """The address policy did not allow a connection, so no address failed."""


class Connector:
    """One attempt to open a websocket. The caller limits its time.

    Args:
        policy: Checks an address that another machine sent; None if the user gave it.
    """

    def __init__(
        self, target: Address, policy: AddressPolicy | None = None, *, bytes_max: int = MESSAGE_BYTES_MAX
    ) -> None:
        self._target = target
        self._policy = policy
        self._bytes_max = bytes_max
        proxy = PROXY.get()
        is_used = proxy and proxy.serves(target) and (policy is None or policy.allows_proxy(str(target)))
        self._proxy = proxy if is_used else None
        self._faults: dict[Proxy | None, MeshError] = {None: Unreachable(f"{target} did not answer")}

    def failure(self) -> MeshError:
        """Say why there is no websocket; also after the time has run out."""
        *direct, last = self._faults.values()
        for fault in (last, *direct):
            if isinstance(fault, Refused):
                return fault
        if not direct or direct[0].message == last.message:
            return last
        hint = direct[0].hint or last.hint
        return (Blocked if hint else Unreachable)(
            f"{last.message}; without it, {direct[0].message}", hint=hint, reason=common_reason([last, *direct])
        )

    def open(self, path: str, headers: list[tuple[bytes, bytes]]) -> AbstractAsyncContextManager[Pipe]:
        """Open the websocket at ``path`` below the address.

        Raises:
            Refused, Unreachable: As :meth:`failure` says.
        """
        way = partial(self._open_way, self._target.path + path, headers)
        return way(None) if self._proxy is None else self._open_first(way)

    @asynccontextmanager
    async def _open_first(
        self, way: Callable[[Proxy | None], AbstractAsyncContextManager[Pipe]]
    ) -> AsyncIterator[Pipe]:
        """Take the way that upgrades first. TCP alone proves nothing: some firewalls accept every connection."""
        send, results = trio.open_memory_channel[Pipe | MeshError](2)
        scopes = {proxy: trio.CancelScope() for proxy in (None, self._proxy)}
        direct_failed = trio.Event()

        async def hold(proxy: Proxy | None) -> None:
            with scopes[proxy]:
                if proxy is not None:
                    with trio.move_on_after(HEAD_START_S):
                        await direct_failed.wait()
                try:
                    async with way(proxy) as pipe:
                        if not scopes[proxy].cancel_called:
                            scopes[None if proxy else self._proxy].cancel()
                            send.send_nowait(pipe)
                            await trio.sleep_forever()
                except MeshError as fault:
                    self._faults[proxy] = fault
                    send.send_nowait(fault)

        async with trio.open_nursery() as nursery:
            for proxy in scopes:
                nursery.start_soon(hold, proxy)
            result = await results.receive()
            if not _is_final(result):
                direct_failed.set()
                result = await results.receive()
                result = result if _is_final(result) else self.failure()
            if isinstance(result, Pipe):
                try:
                    yield result
                except MeshError as fault:  # Raised outside the nursery, which would put it into a group.
                    result = fault
            nursery.cancel_scope.cancel()
        if isinstance(result, MeshError):
            raise result

    @asynccontextmanager
    async def _open_way(
        self, path: str, headers: list[tuple[bytes, bytes]], proxy: Proxy | None
    ) -> AsyncIterator[Pipe]:
        target = self._target
        name = str(target) if proxy or target.has_tls else ""
        async with AsyncExitStack() as stack:

            def upgrade(stream: Stream, host: str) -> Awaitable[Pipe]:
                return stack.enter_async_context(
                    open_client_pipe(stream, host, path, headers, bytes_max=self._bytes_max, remote=name)
                )

            stream = await (self._tunnel(proxy, stack) if proxy else self._connect())
            stack.callback(stream.socket.close)
            peer = Address("localhost", target.port) if proxy else _peer_of(stream)
            try:
                host = (target if target.host.isascii() else peer).authority
                pipe = await upgrade(await _start_tls(stream, target) if target.has_tls else stream, host)
                if pipe.has_web_server:
                    pipe.remote = str(target)  # It is stored for the next time, and that server may need the name.
            except (NotAdmitted, PipeLost) as by_name:
                if target.has_tls or target.ip or (isinstance(by_name, NotAdmitted) and by_name.notice):
                    raise
                # A web server needs the name, but a node refuses one that it does not advertise.
                stream = await (self._tunnel(proxy, stack) if proxy else _connect(peer.host, peer.port))
                try:
                    pipe = await upgrade(stream, peer.authority)
                except (NotAdmitted, PipeLost) as by_address:
                    raise (by_address if _is_final(by_address) else by_name) from None
            yield pipe

    async def _tunnel(self, proxy: Proxy, stack: AsyncExitStack) -> trio.SocketStream:
        address = proxy.address
        self._faults[proxy] = Blocked(f"the proxy {address} did not answer", hint=SET_PROXY)
        try:
            stream = await _connect(address.host, address.port)
        except Unreachable as failed:
            raise Blocked(f"the proxy {failed.message}", hint=SET_PROXY, reason=failed.reason) from None
        stack.callback(stream.socket.close)
        self._faults[proxy] = Unreachable(f"the proxy {address} did not reach {self._target} in time")
        await proxy.tunnel(stream, self._target)
        return stream

    async def _connect(self) -> trio.SocketStream:
        """Connect directly, to those addresses of the host that the policy allows."""
        host, port = self._target.host, self._target.port
        if self._policy is None:
            return await _connect(host, port)
        fault: MeshError = NotTried(f"{self._target} is not tried now", reason=NOT_TRIED)
        try:
            ips = await _resolve(host, port)
        except Unreachable:
            # The proxy may know the name, and asking it counts as an attempt.
            if self._proxy is None or self._policy.allows(str(self._target), str(self._target)):
                raise
            raise fault from None
        for ip in ips:
            if self._policy.allows(address := str(Address(ip, port)), str(self._target)):
                try:
                    return await _connect(ip, port)
                except Unreachable as failed:
                    fault = failed
                    # The caller reports the target itself. A pause would also keep the proxy from being asked.
                    if address != str(self._target) and self._proxy is None:
                        self._policy.failed(address)
        raise fault


def _is_final(result: Pipe | MeshError) -> bool:
    """Return whether a node or the policy has answered, so that another way would end the same."""
    return isinstance(result, Pipe | NotTried) or (
        isinstance(result, Refused) and not isinstance(result, WebServerAnswer)
    )


def _peer_of(stream: trio.SocketStream) -> Address:
    try:
        host, port, *ipv6 = stream.socket.getpeername()
    except OSError:
        raise PipeLost("the connection was closed without an answer; that machine may be overloaded") from None
    return Address(f"{host}%{ipv6[1]}" if ipv6 and ipv6[1] else host, port)


async def _start_tls(stream: trio.SocketStream, target: Address) -> Stream:
    context = await trio.to_thread.run_sync(client_context)
    try:
        secured = trio.SSLStream(stream, context, server_hostname=target.host.rstrip("."), https_compatible=True)
        await secured.do_handshake()
    except (trio.BrokenResourceError, ValueError) as error:
        if isinstance(cause := error.__cause__, ssl.SSLCertVerificationError):
            raise Blocked(
                f"the certificate of {target} is not accepted: {cause.verify_message.rstrip('.')}",
                hint="give that web server a valid one, or start this node with SSL_CERT_FILE set to your own CA",
            ) from None
        why = (getattr(cause, "reason", "") or "the connection ended").lower().replace("_", " ")
        raise Blocked(
            f"TLS with {target} failed: {why}", hint="check that a web server has TLS for that name on that port"
        ) from None
    return secured


async def _resolve(host: str, port: int) -> list[str]:
    """Resolve a host name to at most RESOLVED_MAX addresses; an IP address is returned as it is.

    Raises:
        Unreachable: The name cannot be resolved.
    """
    try:
        ipaddress.ip_address(host)
    except ValueError:
        try:
            found = await trio.socket.getaddrinfo(host, port, type=trio.socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            raise _failed(error, Address(host, port)) from None
        return list(dict.fromkeys(str(entry[4][0]) for entry in found))[:RESOLVED_MAX]
    return [host]


async def _connect(host: str, port: int) -> trio.SocketStream:
    """Connect to a host at whichever of its addresses answers first."""
    try:
        stream = await trio.open_tcp_stream(host, port)
    except (OSError, UnicodeError) as error:
        raise _failed(error, Address(host, port)) from None
    tune(stream)
    return stream


def common_reason(faults: list[MeshError]) -> str:
    """Choose the reason of an error that sums up several failed connections."""
    reasons = {fault.reason for fault in faults}
    return next((reason for reason in (MAY_BE_DENIED, NOT_TRIED) if reason in reasons), "")


def may_be_denied(failure: MeshError | None) -> bool:
    """Return whether a connection may have failed because macOS keeps this process from the local network."""
    return failure is not None and failure.reason == MAY_BE_DENIED


def _is_local(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_private
    except ValueError:
        return "." not in host or host.endswith(".local")


def _failed(error: BaseException, address: Address) -> Unreachable:
    """Describe why a connection failed; trio hides the system's message in an exception group."""
    cause = error.__cause__ or error
    while isinstance(cause, BaseExceptionGroup):
        cause = cause.exceptions[0]
    number = getattr(cause, "errno", None)
    if _DARWIN and number == errno.EHOSTUNREACH and _is_local(address.host):
        return Unreachable(
            f"{address}: no route to host, or macOS denies access to the local network", reason=MAY_BE_DENIED
        )
    text = os.strerror(number) if number and number > 0 else getattr(cause, "strerror", None) or str(cause)
    return Unreachable(f"{address}: {str(text).lower() or 'no connection'}")
