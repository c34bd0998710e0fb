"""Egress proxy: the HTTP proxy through which a sandboxed task reaches the network. It listens inside the sandbox and
connects outside.

Each task has a process of its own for it, forked by the executor, which also ends it with the command; it is loaded
while the command starts. Each connection has a thread, and their number is limited.
"""

from __future__ import annotations

import os
import re
import socket
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from mesh.base.errors import Refused, Unreachable
from node.base.config.egress_rules import (
    CREDENTIAL_HOST,
    HEAD_BYTES_MAX,
    OFFLINE_MARK,
    REFUSED_MARK,
    UPSTREAM_MARK,
    Destination,
    is_in_subnets,
    is_metadata,
    is_public,
    read_head_untrusted,
)

if TYPE_CHECKING:
    from mesh.link.address import Address
    from mesh.link.http_proxy import Proxy
    from node.tasks.executor.credential_proxy import CredentialProxy

CONNECTIONS_MAX = 128
"""Connections that one task can have through its proxy at once; further ones wait."""
HEAD_S_MAX = 30.0
"""Longest wait for the head of a request; after it the connection is closed."""
CONNECT_S_MAX = 20.0
"""Longest time to connect to one address of a host; after it the next address is tried."""
IDLE_S_MAX = 3_600.0
"""A connection through the proxy is closed after this long without data in either direction."""
ADDRESSES_MAX = 8
"""Addresses of one host that the proxy tries; further ones are ignored."""
NOTED_BYTES_MAX = 1_024
"""Bytes of refused hosts that are noted for one task; further ones are not."""
PIECE_BYTES = 1 << 16
_INTERIM = re.compile(rb"HTTP/1\.1 10[023]")
_OF_CONNECTION = re.compile(rb"(?im)^(?:connection|keep-alive):.*\n")


def run_egress_proxy(
    listening: int,
    allowed: Sequence[str],
    closed_ports: Sequence[int],
    credentials: bytes = b"",
    upstream: Mapping[str, str] = {},
    domains: Sequence[str] = (),
    denied: Sequence[str] = (),
    forwarded: Mapping[int, int] = {},
) -> None:
    """Run the egress proxy of one sandbox until killed.

    Args:
        listening: Descriptor of the socket on the sandbox's loopback.
        allowed: Non-public hosts to which connections are allowed: ``HOST`` or ``HOST:PORT``.
        closed_ports: Ports of this machine's node, to which no connection is made at any address.
        credentials: Service that the task uses with a key of this machine, from
            ``credential_proxy.encode_credentials``; or empty.
        upstream: This machine's variables for its proxy and its root certificates.
        domains: The only public domains to which connections are allowed; empty for all.
        denied: Hosts to which no connection is made.
        forwarded: Port of this machine's loopback, by the descriptor of the sandbox's socket that leads to it.
    """
    credential_proxy = None
    if credentials:
        from node.tasks.executor.credential_proxy import CredentialProxy

        os.environ.update((name, path) for name, path in upstream.items() if name.startswith("SSL_CERT_"))
        credential_proxy = CredentialProxy(credentials, partial(_tunnel_to_service, upstream))
    slots = threading.BoundedSemaphore(CONNECTIONS_MAX)
    names, closed = frozenset(one.lower() for one in allowed), frozenset(closed_ports)
    for fd, port in forwarded.items():
        threading.Thread(target=_forward, args=(socket.socket(fileno=fd), port), daemon=True).start()
    listener = socket.socket(fileno=listening)
    while True:
        slots.acquire()
        peer, _ = listener.accept()
        threading.Thread(
            target=_serve, args=(peer, names, closed, slots, credential_proxy, upstream, domains, denied), daemon=True
        ).start()


def _forward(listener: socket.socket, port: int) -> None:
    """Join each connection of the task with one to a port of this machine's loopback."""
    slots = threading.BoundedSemaphore(CONNECTIONS_MAX)

    def serve(peer: socket.socket) -> None:
        with suppress(OSError), peer, socket.create_connection(("localhost", port), CONNECT_S_MAX) as there:
            for side in (peer, there):  # A database's small messages must not wait for an acknowledgement.
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _join(peer, there)
        slots.release()

    while True:
        slots.acquire()
        threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()


def _serve(
    peer: socket.socket,
    allowed: frozenset[str],
    closed: frozenset[int],
    slots: threading.BoundedSemaphore,
    credential_proxy: CredentialProxy | None,
    upstream: Mapping[str, str],
    domains: Sequence[str],
    denied: Sequence[str],
) -> None:
    """Serve one connection of the task."""
    try:
        with peer:
            peer.settimeout(HEAD_S_MAX)
            head, rest = _read_head(peer)
            if credential_proxy is not None and (asked := _read_api_request(peer, head, rest)):
                credential_proxy.serve(peer, *asked)
            else:
                _pass_on(peer, head, rest, allowed, closed, upstream, domains, denied)
    except OSError:
        return
    finally:
        slots.release()


def _read_api_request(peer: socket.socket, head: bytes, rest: bytes) -> tuple[bytes, bytes] | None:
    """Return a request for the credential proxy, also one that is preceded by a ``CONNECT``; None for any other
    request.
    """
    words = head.split(b" ", 2)
    if len(words) != 3:
        return None
    host = words[1].rpartition(b"://")[2].partition(b"/")[0].partition(b":")[0]
    if host.decode("latin-1").lower() != CREDENTIAL_HOST:
        return None
    if words[0] != b"CONNECT":
        return head, rest
    peer.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
    return _read_head(peer)


def _read_head(peer: socket.socket, data: bytes = b"") -> tuple[bytes, bytes]:
    while b"\r\n\r\n" not in data and len(data) <= HEAD_BYTES_MAX:
        piece = peer.recv(PIECE_BYTES)
        if not piece:
            break
        data += piece
    head, mark, rest = data.partition(b"\r\n\r\n")
    return head + mark, rest


def _pass_on(
    peer: socket.socket,
    head: bytes,
    rest: bytes,
    allowed: frozenset[str],
    closed: frozenset[int],
    upstream: Mapping[str, str],
    domains: Sequence[str],
    denied: Sequence[str],
) -> None:
    try:
        wanted = read_head_untrusted(head)
        if wanted.host in denied:
            raise Refused(f"your user's settings deny the host {wanted.host}", reason="closed")
        # This comes before any lookup, since a name alone can carry data to its name server.
        if domains and not (wanted.is_named(allowed) or wanted.is_within(domains)):
            _note_refusal(wanted, OFFLINE_MARK)
            raise Refused("without --auto, this task reaches only package sources", reason="closed")
        if (route := _connect_upstream(wanted, allowed, closed, upstream)) is not None:
            _pass_upstream(peer, rest, wanted, *route)
            return
        there = connect_out(wanted, allowed, closed)
    except Refused as refused:
        code = (
            "400 Bad Request"
            if refused.reason == "malformed"
            else "403 Forbidden"
            if refused.reason == "closed"
            else "502 Bad Gateway"
        )
        text = f"hivemesh: {refused.message}\n".encode()
        peer.sendall(
            (
                f"HTTP/1.1 {code}\r\nContent-Type: text/plain\r\nContent-Length: {len(text)}\r\nConnection: close\r\n"
                "\r\n"
            ).encode()
            + text
        )
        return
    with there:
        if wanted.head:
            there.sendall(wanted.head + rest)
        else:
            peer.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            there.sendall(rest)
        _join(peer, there, is_plain=bool(wanted.head))


def _connect_upstream(
    wanted: Destination, allowed: frozenset[str], closed: frozenset[int], upstream: Mapping[str, str]
) -> tuple[socket.socket, Proxy, Address] | None:
    """Connect to the machine's proxy if a request may go there, and return the target to ask it for.

    Every other request is left to :func:`connect_out`, and so are all while the proxy does not answer.
    """
    named = wanted.is_named(allowed)
    if not upstream or (wanted.port in closed and not named):
        return None
    from mesh.link.address import Address
    from node.tasks.executor.upstream_proxy import choose_proxy, connect_to_proxy, is_public_web_name, look_up_briefly

    if (proxy := choose_proxy(upstream, wanted)) is None:
        return None
    found, host = look_up_briefly(wanted), wanted.host
    if not all(_is_open(address[0]) for *_, address in found):
        return None
    if not named and not is_public_web_name(wanted):
        if not found:
            _note_refusal(wanted)
            raise Refused(
                f"{host}:{wanted.port} is not known to be public; to allow it, add it to tasks.network_allow on this "
                "machine",
                reason="closed",
            )
        host = found[0][-1][0]  # The proxy might get another address for the name.
    try:
        return connect_to_proxy(proxy), proxy, Address(host, wanted.port)
    except Unreachable as fault:
        _note(UPSTREAM_MARK + fault.message)
        return None


@contextmanager
def _reporting_upstream() -> Iterator[None]:
    """Turn a refusal of the machine's proxy into one for the task, and note it for the node."""
    try:
        yield
    except Unreachable as fault:
        _note(UPSTREAM_MARK + fault.message)
        raise Refused(fault.message, reason="unreachable") from None


def _pass_upstream(
    peer: socket.socket, rest: bytes, wanted: Destination, there: socket.socket, proxy: Proxy, target: Address
) -> None:
    from node.tasks.executor.upstream_proxy import open_tunnel, send_request

    with there, _reporting_upstream():
        if wanted.head:
            start = send_request(peer, rest, wanted, there, proxy, target)
            peer.settimeout(IDLE_S_MAX)
            _pass_answer(there, peer, start)
        else:
            open_tunnel(there, proxy, target)
            peer.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            there.sendall(rest)
            _join(peer, there)


def _tunnel_to_service(upstream: Mapping[str, str], host: str, port: int) -> socket.socket | None:
    """Connect the credential proxy through the machine's proxy; None if that is not the way to its service."""
    route = _connect_upstream(Destination(host, port, b""), frozenset({host}), frozenset(), upstream)
    if route is None:
        return None
    from node.tasks.executor.upstream_proxy import open_tunnel

    with route[0] as there, _reporting_upstream():
        open_tunnel(*route)
        return there.dup()


def _join(peer: socket.socket, there: socket.socket, *, is_plain: bool = False) -> None:
    for side in (peer, there):
        side.settimeout(IDLE_S_MAX)
    back = threading.Thread(target=_pass_answer if is_plain else _pump, args=(there, peer), daemon=True)
    back.start()
    _pump(peer, there)
    back.join()


def _pass_answer(there: socket.socket, peer: socket.socket, start: bytes = b"") -> None:
    """Pass on the answer to a plain request, and say in it that the connection ends. Some servers close it without a
    word, and the client would lose its next request.
    """
    with suppress(OSError):
        head, rest = _read_head(there, start)
        while _INTERIM.match(head):
            peer.sendall(head)
            head, rest = _read_head(there, rest)
        if head.startswith(b"HTTP/1.") and head.endswith(b"\r\n\r\n") and head[9:12] != b"101":
            head = _OF_CONNECTION.sub(b"", head)[:-2] + b"Connection: close\r\n\r\n"
        peer.sendall(head + rest)
    _pump(there, peer)


def _note_refusal(wanted: Destination, mark: str = REFUSED_MARK) -> None:
    """Tell the node of a refused host, since most programs do not print a proxy's answer. Descriptor 2 is the task's
    file ``trouble``.
    """
    host = f"[{wanted.host}]" if ":" in wanted.host else wanted.host
    _note(f"{mark}{host}:{wanted.port}")


def _note(line: str) -> None:
    with suppress(OSError):
        if os.fstat(2).st_size < NOTED_BYTES_MAX:
            os.write(2, f"{line}\n".encode())


def _pump(source: socket.socket, sink: socket.socket) -> None:
    """Copy data until one side ends, then close the other side for writing."""
    try:
        while piece := source.recv(PIECE_BYTES):
            sink.sendall(piece)
        sink.shutdown(socket.SHUT_WR)
    except OSError:
        for side in (source, sink):
            try:
                side.shutdown(socket.SHUT_RDWR)
            except OSError:
                continue


def connect_out(wanted: Destination, allowed: frozenset[str], closed: frozenset[int]) -> socket.socket:
    """Connect to the destination of a request, if it is allowed."""
    named = wanted.is_named(allowed)
    if wanted.port in closed and not named:
        raise Refused(f"port {wanted.port} is closed to tasks", reason="closed")
    try:
        found = socket.getaddrinfo(wanted.host, wanted.port, type=socket.SOCK_STREAM)[:ADDRESSES_MAX]
    except (OSError, UnicodeError):
        raise Refused(f"the host name {wanted.host} cannot be resolved", reason="unreachable") from None
    addresses = [(family, address) for family, _, _, _, address in found if named or _is_open(str(address[0]))]
    if not addresses:
        if any(is_metadata(str(address[0])) for *_, address in found):
            raise Refused(f"{wanted.host} is not a public address", reason="closed")
        _note_refusal(wanted)
        raise Refused(
            f"{wanted.host} is not a public address; to allow it, add it to tasks.network_allow on this machine",
            reason="closed",
        )
    for family, address in addresses:
        there = socket.socket(family, socket.SOCK_STREAM)
        there.settimeout(CONNECT_S_MAX)
        try:
            there.connect(address)
        except OSError:
            there.close()
        else:
            return there
    raise Refused(f"{wanted.host} does not answer on port {wanted.port}", reason="unreachable")


def _is_open(address: str) -> bool:
    """Check that an address is public, and in none of the subnets that this machine has now."""
    if not is_public(address):
        return False
    import ifaddr  # Loading it starts a program.

    own = (ip for adapter in ifaddr.get_adapters() for ip in adapter.ips)
    return not is_in_subnets(
        address, ((ip.ip if isinstance(ip.ip, str) else ip.ip[0], ip.network_prefix) for ip in own)
    )
