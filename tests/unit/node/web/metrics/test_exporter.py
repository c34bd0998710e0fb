"""The server without a token."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from mesh.base.errors import OurFault
from node.web.metrics.exporter import CONNECTIONS_MAX, Exporter
from tests.process.nodes import until
from tests.support.fakes.commands import call_here


@contextmanager
def serving(read: Callable[[], str]) -> Iterator[int]:
    with Exporter("127.0.0.1", 0, read) as exporter:
        thread = threading.Thread(target=exporter.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield exporter.port
        finally:
            exporter.shutdown()
            thread.join()


def send(port: int, head: str) -> str:
    with (
        socket.create_connection(("127.0.0.1", port), 60) as connection,
        connection.makefile("rb") as answer,
        suppress(ConnectionError),
    ):
        connection.sendall(f"{head}\r\n\r\n".encode())
        return answer.read().decode()
    return ""


def test_only_a_get_of_metrics_by_this_machines_own_name_is_served():
    with serving(lambda: "count 1\n") as port:
        for line, headers, status in (
            ("GET /metrics", f"Host: 127.0.0.1:{port}", 200),
            ("GET /metrics?a=b", f"Host: LocalHost:{port}", 200),
            ("GET /metrics", f"Host: rebound.example:{port}", 403),
            ("GET /metrics", f"Host: localhost.example:{port}", 403),
            ("GET /metrics", "Accept: */*", 403),
            ("GET /metrics", "Host: localhost\r\nHost: rebound.example", 403),
            ("GET /metrics", "Host: localhost\r\nOrigin: http://page.example", 403),
            ("GET /api/sessions", "Host: localhost", 404),
            ("POST /metrics", "Host: localhost", 501),
        ):
            answer = send(port, f"{line} HTTP/1.1\r\n{headers}")
            assert (int(answer.split()[1]), "count 1" in answer) == (status, status == 200), (line, headers)


def test_the_nodes_error_is_not_passed_on_and_many_scrapes_ask_it_once(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.web.metrics.exporter.FRESH_S", 1e9)
    asked = []

    def fail() -> str:
        asked.append(1)
        raise OurFault("/home/ana is damaged")

    with serving(fail) as port:
        answers = {send(port, "GET /metrics HTTP/1.1\r\nHost: localhost") for _ in range(5)}
    assert [(answer.split()[1], "ana" in answer) for answer in answers] == [("503", False)]
    assert asked == [1]


def test_silent_connections_are_closed_and_free_their_places(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.web.metrics.exporter.CONNECTION_S", 0.1)
    with serving(lambda: "count 1\n") as port, ExitStack() as stack:
        silent = [
            stack.enter_context(socket.create_connection(("127.0.0.1", port), 60)) for _ in range(CONNECTIONS_MAX + 2)
        ]
        assert [connection.recv(1) for connection in silent] == [b""] * len(silent)
        until("a scrape is served", lambda: "count 1" in send(port, "GET /metrics HTTP/1.1\r\nHost: localhost"))


def test_another_interface_and_a_taken_port_are_one_line_each(tmp_path: Path):
    for address in ("0.0.0.0:9464", "mini.example"):
        ran = call_here(tmp_path, "claudectl", "supervisor", "metrics", address)
        assert (ran.code, "only on the loopback interface" in ran.err) == (2, True)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        ran = call_here(tmp_path, "self", "metrics", "--serve", f":{taken.getsockname()[1]}")
    assert (ran.code, "is in use" in ran.err, "self metrics --serve" in ran.err) == (1, True, True)


def test_a_connection_beyond_the_limit_is_closed(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.web.metrics.exporter.CONNECTIONS_MAX", 1)
    with serving(lambda: "count 1\n") as port, socket.create_connection(("127.0.0.1", port), 60):
        assert send(port, "GET /metrics HTTP/1.1\r\nHost: localhost") == ""
