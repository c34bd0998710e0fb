"""What a task can send through this machine's own proxy, and learn of it. Socket pairs stand for the network."""

from __future__ import annotations

import socket

import pytest

from mesh.base.errors import Refused
from mesh.link.address import Address
from node.tasks.executor import egress_proxy, upstream_proxy
from node.tasks.executor.egress_proxy import Destination
from node.tasks.executor.upstream_proxy import choose_proxy, proxied_request_untrusted, send_request

VARIABLES = dict.fromkeys(("http_proxy", "https_proxy"), "http://ana:canary@proxy.invalid:3128")
TARGET = Address("shop.example.org", 80)


def request(head: str) -> Destination:
    return Destination(TARGET.host, TARGET.port, f"{head}\r\n\r\n".encode())


@pytest.mark.parametrize(
    "head",
    [
        "TRACE / HTTP/1.1",
        "POST / HTTP/1.1\r\nTransfer-Encoding: chunked",
        "POST / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2",
        "GET / HTTP/1.1\r\nContent-Length: 1",
    ],
)
def test_a_request_that_could_show_the_login_or_hide_a_second_one_is_refused(head: str):
    with pytest.raises(Refused):
        proxied_request_untrusted(request(head), TARGET)


@pytest.mark.parametrize("shows_login", [True, False])
def test_only_one_request_goes_out_and_no_page_with_the_login_comes_back(shows_login: bool):
    wanted = request("GET / HTTP/1.1\r\nHost: other.invalid")
    proxy, (ours, theirs) = choose_proxy(VARIABLES, wanted), socket.socketpair()
    with ours, theirs:
        theirs.sendall(b"HTTP/1.1 404 No\r\n\r\nthe page" + proxy.authorization * shows_login)
        theirs.shutdown(socket.SHUT_WR)
        answer = send_request(ours, b"GET http://other.invalid/ HTTP/1.1\r\n\r\n", wanted, ours, proxy, TARGET)
        assert b"other.invalid" not in theirs.recv(4096)
    assert (b"the page" in answer) != shows_login


@pytest.mark.parametrize(
    ("host", "port", "address", "is_passed"),
    [
        ("shop.example.org", 443, "public", True),
        ("shop.example.org", 443, "private", False),
        ("shop.example.org", 7070, "public", False),
        ("wiki.corp", 443, "", False),
    ],
)
def test_the_proxy_is_no_way_to_a_private_host_or_a_closed_port(
    monkeypatch: pytest.MonkeyPatch, host: str, port: int, address: str, is_passed: bool
):
    monkeypatch.setattr(upstream_proxy, "look_up_briefly", lambda _: [((address, port),)] if address else [])
    monkeypatch.setattr(upstream_proxy, "connect_to_proxy", lambda proxy: "a connection")
    monkeypatch.setattr(egress_proxy, "_is_open", "public".__eq__)
    try:
        route = egress_proxy._connect_upstream(Destination(host, port, b""), frozenset(), frozenset({7070}), VARIABLES)
    except Refused:
        route = None
    assert (route is not None) == is_passed
