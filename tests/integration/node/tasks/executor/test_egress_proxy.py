"""The egress proxy: it connects to allowed hosts, passes bytes in both directions, and explains refusals."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from mesh.base.errors import Refused
from node.base.config.egress_rules import Destination
from node.tasks.executor.egress_proxy import connect_out, run_egress_proxy

WAIT_S = 10.0
OWN: set[int] = set()
"""Ports that these tests listen on, or did."""


class OwnSocket(socket.socket):
    """Connects to ports of these tests only, so that none of them can reach anything else, whatever the
    proxy allows.
    """

    def connect(self, address: tuple[str, int]) -> None:  # type: ignore[override]
        if self.type == socket.SOCK_STREAM and (address[0] not in ("127.0.0.1", "::1") or address[1] not in OWN):
            raise ConnectionRefusedError
        super().connect(address)


def resolve(host: str, port: int, **options: int) -> list[tuple[object, ...]]:
    """Resolve addresses and the name of this machine, without a name server."""
    flags = 0 if host == "localhost" else socket.AI_NUMERICHOST
    return list(socket.getaddrinfo(host, port, flags=flags, **options))


@pytest.fixture(autouse=True)
def own_network(monkeypatch: pytest.MonkeyPatch) -> None:
    found = SimpleNamespace(**vars(socket) | {"socket": OwnSocket, "getaddrinfo": resolve})
    monkeypatch.setattr("node.tasks.executor.egress_proxy.socket", found)


@pytest.fixture
def server() -> Iterator[int]:
    """A server that returns the data it received, or only what follows the word ANSWER."""
    listener = socket.create_server(("127.0.0.1", 0))
    OWN.add(listener.getsockname()[1])

    def answer() -> None:
        while True:
            try:
                peer, _ = listener.accept()
            except OSError:
                return
            with peer:
                got = peer.recv(1 << 16)
                peer.sendall(got.partition(b"ANSWER ")[2] or b"GOT " + got)

    threading.Thread(target=answer, daemon=True).start()
    yield listener.getsockname()[1]
    listener.close()


def ask(
    allowed: tuple[str, ...],
    closed: tuple[int, ...],
    *sent: bytes,
    domains: tuple[str, ...] = (),
    denied: tuple[str, ...] = (),
) -> bytes:
    """Send data to a proxy, each piece after the answer to the previous one, and return everything received."""
    listener = socket.create_server(("127.0.0.1", 0))
    address = listener.getsockname()
    threading.Thread(
        target=run_egress_proxy, args=(listener.detach(), allowed, closed, b"", {}, domains, denied), daemon=True
    ).start()
    received = b""
    with socket.create_connection(address, timeout=WAIT_S) as peer:
        for number, piece in enumerate(sent):
            peer.sendall(piece)
            if number + 1 < len(sent):
                received += peer.recv(1 << 16)
        while piece := peer.recv(1 << 16):
            received += piece
    return received


def test_a_tunnel_passes_bytes_in_both_directions(server: int):
    received = ask((f"localhost:{server}",), (), f"CONNECT localhost:{server} HTTP/1.1\r\n\r\n".encode(), b"ping")
    assert received == b"HTTP/1.1 200 Connection established\r\n\r\nGOT ping"


@pytest.mark.parametrize("request_line", ["CONNECT LocalHost.:{}", "GET http://localhost:{}/"])
def test_a_denied_host_is_refused_though_the_machine_allows_it(server: int, request_line: str):
    received = ask(
        ("localhost",), (), f"{request_line.format(server)} HTTP/1.1\r\n\r\n".encode(), denied=("localhost",)
    )
    assert received.startswith(b"HTTP/1.1 403 ")


def test_a_plain_request_is_forwarded(server: int):
    received = ask(
        ("127.0.0.1",), (), f"GET http://127.0.0.1:{server}/x HTTP/1.1\r\nProxy-Secret: 1\r\nHost: h\r\n\r\n".encode()
    )
    assert received == b"GOT GET /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"


@pytest.mark.parametrize("interim", [b"", b"HTTP/1.1 100 Continue\r\n\r\n"])
@pytest.mark.parametrize("header", [b"", b"connection: keep-alive\r\nKeep-Alive: timeout=5\r\n"])
def test_the_answer_to_a_plain_request_says_that_the_connection_ends(server: int, interim: bytes, header: bytes):
    """Else npm sends its next request on it, and fails with "socket hang up"."""
    request, start = f"PUT http://127.0.0.1:{server}/ HTTP/1.1\r\n\r\n".encode(), interim + b"HTTP/1.1 200 OK\r\n"
    received = ask(("127.0.0.1",), (), request + b"ANSWER " + start + header + b"Content-Length: 2\r\n\r\nok")
    assert received == start + b"Content-Length: 2\r\nConnection: close\r\n\r\nok"


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "localhost", "[::1]", "0.0.0.0", "169.254.169.254", "10.0.0.1", "127.1", "2130706433"]
)
def test_non_public_addresses_are_refused_in_every_notation(server: int, host: str):
    received = ask((), (), f"CONNECT {host}:{server} HTTP/1.1\r\n\r\n".encode())
    assert received.startswith(b"HTTP/1.1 403 ") or received.startswith(b"HTTP/1.1 502 ")
    assert b"GOT" not in received


@pytest.mark.parametrize(
    ("place", "status"),
    [
        ("files.sources.invalid:443", b"502"),
        ("SOURCES.invalid.:80", b"502"),
        ("named.invalid:22", b"502"),
        ("sources.invalid:22", b"403"),
        ("othersources.invalid:443", b"403"),
        ("sources.invalid.other.invalid:443", b"403"),
    ],
)
def test_without_the_internet_only_some_names_are_even_looked_up(place: str, status: bytes):
    received = ask(("named.invalid",), (), f"CONNECT {place} HTTP/1.1\r\n\r\n".encode(), domains=("sources.invalid",))
    assert received.split()[1] == status


def test_the_nodes_port_is_blocked_at_every_address():
    with pytest.raises(Refused, match="closed to tasks"):
        connect_out(Destination("203.0.113.7", 9847, b""), frozenset(), frozenset({9847}))


def test_an_address_of_this_machine_is_refused_though_it_is_public(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.executor.egress_proxy.is_public", lambda _: True)
    with pytest.raises(Refused, match="not a public address"):
        connect_out(Destination("127.0.0.1", 80, b""), frozenset(), frozenset())


def test_invalid_requests_and_unknown_hosts_are_reported():
    assert ask((), (), b"hello\r\n\r\n").startswith(b"HTTP/1.1 400 ")
    assert ask((), (), b"CONNECT no-such-host.invalid:1 HTTP/1.1\r\n\r\n").startswith(b"HTTP/1.1 502 ")


def test_a_closed_port_is_reported():
    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]
    OWN.add(port)
    listener.close()
    assert ask(("127.0.0.1",), (), f"CONNECT 127.0.0.1:{port} HTTP/1.1\r\n\r\n".encode()).startswith(b"HTTP/1.1 502 ")
