"""The credential proxy with a real service: the task uses the key and never sees it."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator

import pytest

from mesh.base.errors import Refused
from node.base.agents.catalog import task_part
from node.tasks.executor.credential_proxy import (
    CredentialProxy,
    ProxyCredentials,
    encode_credentials,
    read_request_untrusted,
)
from tests.support.fakes.models import Models, models
from tests.support.fakes.tls_server import by_certified_name
from tests.support.fakes.tls_server import tls_server as tls_server

BODY = json.dumps(
    {"model": "claude-opus-5-5", "messages": [{"role": "user", "content": "SAY hi"}], "tools": [1]}
).encode()


@pytest.fixture
def service() -> Iterator[Models]:
    with models() as found:
        yield found


def ask(proxy: CredentialProxy, first: str, body: bytes = BODY, *headers: str) -> tuple[int, bytes]:
    """Send one request as a task's agent would, and read the whole answer."""
    task, outside = socket.socketpair()
    head = "\r\n".join([first, "x-api-key: stand-in", f"content-length: {len(body)}", *headers, "", ""]).encode()

    def serve() -> None:
        with outside:
            proxy.serve(outside, head, body[:10])

    thread = threading.Thread(target=serve)
    thread.start()
    with task:
        task.sendall(body[10:])
        data = b""
        while piece := task.recv(1 << 16):
            data += piece
    thread.join()
    return int(data.split(b" ")[1]), data


def test_the_key_reaches_the_service_and_not_the_task(service: Models):
    proxy = CredentialProxy(encode_credentials(ProxyCredentials(f"http://{service.address}", {"stand-in": "sk-real"})))
    code, data = ask(
        proxy,
        "POST http://models.hivemesh/v1/messages?beta=true HTTP/1.1",
        BODY,
        "Proxy-Authorization: x",
        "anthropic-version: 1",
    )
    assert code == 200
    assert b'"text": "hi"' in data
    assert b"sk-real" not in data
    path, headers, body = service.seen[0]
    assert (path, headers["x-api-key"], headers["anthropic-version"]) == ("/v1/messages", "sk-real", "1")
    assert "proxy-authorization" not in headers
    assert body == json.loads(BODY)


def test_the_key_is_put_only_into_headers_that_authenticate(service: Models):
    """A service may repeat an invalid header in its answer, which would reveal the key to the task."""
    proxy = CredentialProxy(encode_credentials(ProxyCredentials(f"http://{service.address}", {"stand-in": "sk-real"})))
    others = ("anthropic-beta: stand-in", "user-agent: Bearer stand-in", "authorization: Bearer stand-in")
    ask(proxy, "POST /v1/messages HTTP/1.1", BODY, *others)
    ask(proxy, "POST /v1/messages HTTP/1.1", BODY, "authorization: Basic stand-in")
    (_, headers, _), (_, again, _) = service.seen
    assert {name for name, value in headers.items() if "sk-real" in value} == {"x-api-key", "authorization"}
    assert (headers["authorization"], again["authorization"]) == ("Bearer sk-real", "Basic stand-in")


def test_the_routes_of_one_agent_are_open_only_to_it_and_count_for_the_budget(service: Models):
    address, first = f"http://{service.address}", "POST /v1beta/models/claude-opus-5-5:generateContent HTTP/1.1"
    proxy = CredentialProxy(encode_credentials(ProxyCredentials(address, {}, 1, task_part("gemini").routes)))
    assert ask(proxy, "POST /v1beta/models/../files:generateContent HTTP/1.1")[0] == 403
    assert [ask(proxy, first, b'{"contents": []}')[0] for _ in range(3)] == [200, 200, 403]
    assert ask(CredentialProxy(encode_credentials(ProxyCredentials(address, {}))), first)[0] == 403


def test_an_aborted_request_counts_for_the_budget(service: Models):
    """Otherwise a hostile task could spend without limit."""
    proxy = CredentialProxy(encode_credentials(ProxyCredentials(f"http://{service.address}", {}, budget_cents=1)))
    for _ in range(2):
        task, outside = socket.socketpair()
        task.close()
        with outside:
            proxy.serve(outside, f"POST /v1/messages HTTP/1.1\r\ncontent-length: {len(BODY)}\r\n\r\n".encode(), BODY)
    assert ask(proxy, "POST /v1/messages HTTP/1.1")[0] == 403


def test_the_budget_is_enforced_outside_the_sandbox(service: Models):
    proxy = CredentialProxy(encode_credentials(ProxyCredentials(f"http://{service.address}", {}, budget_cents=1)))
    codes = [ask(proxy, "POST /v1/messages HTTP/1.1")[0] for _ in range(3)]
    assert codes == [200, 200, 403], "each costs 0.6 cents"


def test_an_unreachable_service_is_reported_to_the_agent(service: Models):
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # A port of this test on which nobody listens.
        for address in (f"http://127.0.0.1:{silent.getsockname()[1]}", f"https://{service.address}"):
            code, data = ask(
                CredentialProxy(encode_credentials(ProxyCredentials(address, {}))), "POST /v1/messages HTTP/1.1"
            )
            assert code == 502
            assert b"cannot be reached" in data


@pytest.mark.parametrize(
    ("first", "headers", "reason"),
    [
        ("POST /v1/files HTTP/1.1", (), "closed"),
        ("POST /v1/messages/batches HTTP/1.1", (), "closed"),
        ("DELETE /v1/messages HTTP/1.1", (), "closed"),
        ("POST /v1/messages/../files HTTP/1.1", (), "closed"),
        ("POST /v1/messages%2f HTTP/1.1", (), "closed"),
        ("POST /v1/messages", (), "malformed"),
        ("GET /v1/models HTTP/1.1", ("Upgrade: websocket",), "upgrade"),
        ("POST /v1/messages HTTP/1.1", ("Transfer-Encoding: chunked",), "upgrade"),
        ("POST /v1/messages HTTP/1.1", ("Content-Length: 1", "Content-Length: 2"), "malformed"),
        ("POST /v1/messages HTTP/1.1", ("a b: c",), "malformed"),
    ],
)
def test_only_requests_that_agents_need_are_allowed(first: str, headers: tuple[str, ...], reason: str):
    with pytest.raises(Refused) as refused:
        read_request_untrusted("\r\n".join([first, *headers, "", ""]).encode(), "")
    assert refused.value.reason == reason


@by_certified_name
@pytest.mark.parametrize("has_tunnel", [False, True])
def test_the_key_goes_to_no_service_with_the_certificate_of_another_name(tls_server, name, requests, has_tunnel):
    def tunnel(host: str, port: int) -> socket.socket | None:
        return socket.create_connection(tls_server.address) if has_tunnel else None

    tls_server.certify(name)
    credentials = encode_credentials(ProxyCredentials(tls_server.url, {"stand-in": "sk-real"}))
    ask(CredentialProxy(credentials, tunnel), "POST /v1/messages HTTP/1.1", b"{}")
    assert len(tls_server.requests) == requests
