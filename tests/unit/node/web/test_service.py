"""The checks of token, caller and rights, on a real socket and with a small table of routes."""

from __future__ import annotations

import hashlib
import hmac
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from node.web import connections, service
from node.web.listener_rules import Entrance
from node.web.request_filter import BODY_BYTES_MAX, Head, read_head_untrusted
from node.web.route import Request, Route, Send, Stream, get, pass_on, post
from node.web.server import WebServer
from node.web.socket_owner import Peer
from node.web.tokens import VIA_RELAY, Ticket, Token
from tests.support.fakes.web_routes import AGENT, PERSON, Web

ENTRANCE = Entrance(frozenset({"localhost"}), frozenset({"page", "script", "read", "device"}))


async def _events(request: Request) -> Stream:
    async def run(send: Send) -> None:
        await trio.sleep_forever()

    return Stream(run)


def _few_routes(*_: object) -> list[Route]:
    return [
        get("/api/read", "read", pass_on("read"), ""),
        get("/api/events", "read", _events, ""),
        post("/api/work", "work", pass_on("work"), "", {"text": str}),
        post("/api/answer", "answer", pass_on("yes"), ""),
    ]


class Client:
    """Sends requests, which the node takes for those of ``peer``."""

    def __init__(self, web: Web) -> None:
        self.web, self.peer, self.port = web, Peer("own", (PERSON,)), 0

    @asynccontextmanager
    async def served(self, entrance: Entrance = ENTRANCE) -> AsyncIterator[None]:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        self.port, server = listener.socket.getsockname()[1], WebServer(self.web.parts)
        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(server.run)
                nursery.start_soon(server.serve, listener, entrance)
                yield
                nursery.cancel_scope.cancel()

    async def secret(self, kind: str, **more: Any) -> str:
        return (await self.web.tokens.mint(Ticket(kind, kind, **more)))[0]

    async def open(self, line: str, secret: str = "", *headers: str, **fields: object) -> trio.SocketStream:
        body = json.dumps(fields) if fields else ""
        lines = [f"{line} HTTP/1.1", "Host: localhost", "Connection: close", f"Authorization: Bearer {secret}"]
        lines += ["Content-Type: application/json", f"Content-Length: {len(body)}", *headers, "", body]
        stream = await trio.open_tcp_stream("127.0.0.1", self.port)
        await stream.send_all("\r\n".join(lines).encode())
        return stream

    async def ask(self, line: str, secret: str = "", *headers: str, **fields: object) -> str:
        """Return ``ok``, ``closed``, or the reason or kind of the error."""
        reply = b""
        with suppress(trio.BrokenResourceError):
            async with await self.open(line, secret, *headers, **fields) as stream:
                async for piece in stream:
                    reply += piece
        if not reply:
            return "closed"
        error = json.loads(reply.partition(b"\r\n\r\n")[2]).get("error")
        return (error.get("reason") or error["kind"]) if error else "ok"


@pytest.fixture
def client(web: Web, monkeypatch: pytest.MonkeyPatch) -> Client:
    made = Client(web)
    monkeypatch.setattr(service, "make_routes", _few_routes)
    monkeypatch.setattr(service, "read_page", dict)
    monkeypatch.setattr(service, "GUESS_PAUSE_S", 0)
    monkeypatch.setattr(connections, "find_peer", lambda *_: made.peer)
    monkeypatch.setattr(connections, "state_and_start", lambda pid: ("S", 1))
    return made


async def test_a_token_does_only_what_its_kind_may_and_only_at_its_listener(client: Client) -> None:
    reader, script = await client.secret("read"), await client.secret("script")
    strangers = ["", "hmt_wrong", await client.secret("watch"), await client.secret("device", subject=VIA_RELAY)]
    async with client.served():
        assert [await client.ask("GET /api/read", secret) for secret in strangers] == ["token"] * 4
        assert await client.ask("POST /api/work", reader) == "rights"
        assert await client.ask("POST /api/work", script, cwd="/") == "usage"
        assert await client.ask("POST /api/work", script, text=["make"]) == "usage"
        assert await client.ask("POST /api/work", script, "Origin: http://localhost:3000") == "origin"
        assert not client.web.calls
        assert [await client.ask("GET /api/read", reader), await client.ask("POST /api/work", script)] == ["ok"] * 2


async def test_a_token_serves_no_other_user_and_controls_no_session_in_clear(client: Client) -> None:
    page = await client.secret("page")
    async with client.served():
        for place, outcome in (("foreign", "caller_unknown"), ("unknown", "caller_unknown"), ("remote", "plain_http")):
            client.peer = Peer(place)
            assert await client.ask("POST /api/answer", page) == outcome
        assert not client.web.calls
        assert await client.ask("GET /api/read", page) == "ok"
        client.peer = Peer("own", (AGENT,))
        await client.ask("GET /api/read", page)
    assert [call.agent is not None for call in client.web.calls["read"]] == [False, True]
    assert client.web.tokens.find_untrusted(page) is None, "a page's login ends with its listener"


async def test_a_code_logs_in_only_a_person_at_the_listener_that_it_is_for(client: Client) -> None:
    tokens, page = client.web.tokens, Ticket("page", "dashboard")
    phone, device = await tokens.mint(Ticket("device", "phone"))
    async with client.served():
        for code in (tokens.new_code(Ticket("watch", "link"), 60), tokens.new_handover(device, phone)):
            assert await client.ask("POST /api/login", code=code) == "code"
        for client.peer, outcome in ((Peer("foreign"), "caller_unknown"), (Peer("own", (AGENT,)), "agent_caller")):
            assert await client.ask("POST /api/login", code=tokens.new_code(page, 60)) == outcome
        assert await client.ask("POST /api/handover", phone) == "agent_caller"
        assert tokens.listed() == [device]
        client.peer = Peer("own", (PERSON,))
        assert await client.ask("POST /api/handover", await client.secret("read")) == "rights"
        assert await client.ask("POST /api/login", code=tokens.new_code(page, 60)) == "ok"


async def test_the_node_proves_itself_only_to_a_person_who_knows_a_token(client: Client) -> None:
    key = hashlib.sha256((await client.secret("page")).encode()).hexdigest()
    known = {"fingerprint": hmac.digest(key.encode(), b"fingerprint", "sha256").hex(), "challenge": "c"}
    async with client.served():
        assert await client.ask("POST /api/proof", fingerprint="00", challenge="c") == "token"
        assert await client.ask("POST /api/proof", **known) == "ok"
        for client.peer, outcome in ((Peer("foreign"), "caller_unknown"), (Peer("own", (AGENT,)), "agent_caller")):
            assert await client.ask("POST /api/proof", **known) == outcome


async def test_a_listener_can_refuse_a_network_and_the_address_of_a_token(client: Client) -> None:
    def refuse(token: Token, address: str) -> None:
        raise Refused("it was paired elsewhere", reason="other_address")

    phone = await client.secret("device")
    async with client.served(replace(ENTRANCE, network="192.168.1.0/24")):
        assert await client.ask("GET /api/read", phone) == "closed"
    async with client.served(replace(ENTRANCE, on_use=refuse)):
        assert await client.ask("GET /api/read", phone) == "other_address"
        code = client.web.tokens.new_code(Ticket("device", "tablet"), 60)
        assert await client.ask("POST /api/login", code=code) == "other_address"


async def test_a_request_that_is_under_way_ends_with_the_right_of_its_token(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    tokens = client.web.tokens

    def find_peer(*_: object) -> Peer:
        trio.from_thread.run(meanwhile.pop())
        return client.peer

    async def read(call: object) -> object:
        await tokens.revoke("read")
        return {"text": "private words"}

    client.web.handlers["read"] = read
    reader, script = await client.secret("read"), await client.secret("script")
    phone, device = await tokens.mint(Ticket("device", "phone", consents=frozenset({"say"})))
    meanwhile = [
        partial(tokens.set_consents, device, {"say": True}),
        partial(tokens.set_consents, device, {"say": False}),
        partial(tokens.revoke, "script"),
    ]
    async with client.served():
        assert await client.ask("GET /api/read", reader) == "token"
        monkeypatch.setattr(connections, "find_peer", find_peer)
        assert await client.ask("POST /api/work", script) == "token"
        assert await client.ask("POST /api/answer", phone) == "rights"
        assert await client.ask("GET /api/read", phone) == "rights"
    assert not client.web.calls


async def test_a_revocation_ends_a_request_that_waits_also_if_it_has_a_key(client: Client) -> None:
    began, steps = trio.Event(), []

    async def work(call: object) -> None:
        began.set()
        try:
            await trio.sleep_forever()
        finally:
            steps.append("ended")

    client.web.handlers["work"] = work
    script = await client.secret("script")
    async with client.served(), await client.open("POST /api/work", script, "Idempotency-Key: k"):
        await began.wait()
        await client.web.tokens.revoke("script")
        assert steps == ["ended"]


async def test_a_repeated_request_runs_once_and_only_for_its_own_token(client: Client) -> None:
    first, second = await client.secret("script"), await client.secret("script")
    async with client.served():
        for secret, count in ((first, 1), (first, 1), (second, 2)):
            assert await client.ask("POST /api/work", secret, "Idempotency-Key: k") == "ok"
            assert len(client.web.calls["work"]) == count
        client.peer = Peer("own", (AGENT,))
        await client.ask("POST /api/work", first, "Idempotency-Key: k")
    assert len(client.web.calls["work"]) == 3, "an agent must not get the reply of a person"


async def test_a_phone_has_few_streams_and_they_end_with_its_token(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service, "STREAMS_OF_LINK_MAX", 1)
    phone = await client.secret("device")
    async with client.served(), await client.open("GET /api/events", phone) as stream:
        assert b" 200 " in await stream.receive_some()
        async with await client.open("GET /api/events", phone) as second:
            assert b" 200 " not in await second.receive_some()
        await client.web.tokens.revoke("device")
        with trio.fail_after(5):
            assert b"event: end" in b"".join([piece async for piece in stream])


async def test_an_idle_connection_gives_way_when_the_listener_is_full(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 1)
    reader = await client.secret("read")
    async with client.served(), await trio.open_tcp_stream("127.0.0.1", client.port) as idle:
        assert await client.ask("GET /api/read", reader) == "ok"
        with trio.fail_after(5):
            assert await idle.receive_some() == b""


def test_a_request_from_another_site_or_over_a_limit_is_refused() -> None:
    def outcome(*headers: str) -> str:
        head = read_head_untrusted("\r\n".join(["POST /api/stop HTTP/1.1", *headers, "", ""]).encode(), ENTRANCE)
        assert head is not None
        return "ok" if isinstance(head, Head) else head.reason

    own = "Host: localhost:7"
    assert outcome(own, "Origin: http://localhost:7", "Sec-Fetch-Site: same-origin") == "ok"
    assert outcome("Host: example.test") == outcome("Host: 10.0.0.1") == "host"
    assert outcome(own, "Origin: http://localhost:8") == outcome(own, "Sec-Fetch-Site: same-site") == "origin"
    assert outcome(own, "Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document") == "origin"
    assert outcome(own, f"Content-Length: {BODY_BYTES_MAX + 1}") == outcome(own, "A: " + "a" * 20_000) == "limit"


async def test_each_post_is_checked_anew_and_no_other_page_may_frame_a_reply(client: Client) -> None:
    head = (
        f"POST /api/answer HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {await client.secret('page')}\r\n\r\n"
    )
    async with client.served(), await trio.open_tcp_stream("127.0.0.1", client.port) as stream:
        for client.peer in (Peer("own", (PERSON,)), Peer("own", (PERSON, AGENT))):
            await stream.send_all(head.encode())
            reply = b""
            while not reply.endswith(b"{}"):
                reply += await stream.receive_some()
            assert b"frame-ancestors 'none'" in reply
    assert [call.agent is not None for call in client.web.calls["yes"]] == [False, True]


async def test_a_request_that_never_ends_is_closed(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "REQUEST_S", 0.01)
    async with client.served(), await trio.open_tcp_stream("127.0.0.1", client.port) as stream:
        await stream.send_all(b"GET /api/read")
        with trio.fail_after(5):
            assert await stream.receive_some() == b""


async def test_a_connection_from_a_relay_is_not_one_of_this_machine(client: Client) -> None:
    inner, outer = map(trio.SocketStream, trio.socket.socketpair())
    async with inner, outer:
        connection = connections.Connection(inner, ENTRANCE, trio.CapacityLimiter(1), "192.0.2.1")
        assert await connection.peer(fresh=True) == Peer("remote")


async def test_the_code_of_a_hand_over_is_void_once_its_phone_is_revoked(client: Client) -> None:
    tokens = client.web.tokens
    phone, device = await tokens.mint(Ticket("device", "phone"))
    async with client.served(replace(ENTRANCE, takes_cookie=lambda: True)):
        assert await client.ask("POST /api/login", code=tokens.new_handover(device, phone)) == "ok"
        code = tokens.new_handover(device, phone)
        await tokens.revoke(device.id)
        assert await client.ask("POST /api/login", code=code) == "token"
