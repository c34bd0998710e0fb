"""The HTTP interface on a real socket, in front of operations that the tests control."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any, cast

import pytest
import trio
import trio.testing

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Usage
from mesh.replica.kind_watchers import KindWatchers
from node.base.config.addresses import Endpoint
from node.base.messages.sessions import AskDiff
from node.base.operations.call import Call
from node.sessions.handlers import DIFFS_MAX, SessionHandlers
from node.web import connections, feed, repeats
from node.web.actions import answer_refusal
from node.web.feature import open_api_listeners
from node.web.feed import TOPICS, Topic
from node.web.left_orders import LeftOrders
from node.web.listener_rules import Entrance
from node.web.openapi import openapi_document
from node.web.operations import Operations
from node.web.page_files import read_page
from node.web.ports import WebParts
from node.web.request_filter import BODY_BYTES_MAX
from node.web.server import WebServer
from node.web.service import Service, rights_of
from node.web.socket_owner import Peer
from node.web.tokens import RIGHTS, Ticket, TokenStore

ENTRANCE = Entrance(frozenset({"127.0.0.1", "localhost"}), frozenset(RIGHTS) - {"device"})


class Served:
    def __init__(self, folder: Path) -> None:
        self.tokens = TokenStore(folder / "tokens", read_clock, bool, lambda *_, **__: None)
        self.tokens.accept_for_run(Ticket("script", "test"), "T")
        self.changes, self.rows, self.reads, self.port = KindWatchers(), [{"node": "a"}], 0, 0
        self.dismissed: list[object] = []
        self.may_finish = trio.Event()
        operations = Operations(
            {"peers": self._peers, "status": self._broken, "inbox.dismiss": self._dismiss}, lambda call: None
        )
        changes = dict.fromkeys(TOPICS, partial(self.changes.watch, {0}))
        orders = LeftOrders(folder / "tokens", self.tokens, operations)
        self.parts = WebParts(self.tokens, operations, changes, self._metrics, orders)

    async def _peers(self, call: Call) -> object:
        self.reads += 1
        return self.rows

    async def _broken(self, call: Call) -> object:
        raise KeyError("inner detail")

    async def _dismiss(self, call: Call) -> object:
        await self.may_finish.wait()
        self.dismissed.append(call.args["task"])
        if call.args["task"] == "bad":
            raise Usage(f"refusal {len(self.dismissed)}")
        return {"count": len(self.dismissed)}

    async def _metrics(self) -> bytes:
        return b"up 1\n"

    async def open(self, line: str = "", *headers: str, token: str = "T", body: str = "") -> trio.SocketStream:
        stream = await trio.open_tcp_stream("127.0.0.1", self.port)
        host = [] if any(one.startswith("Host") for one in headers) else [f"Host: 127.0.0.1:{self.port}"]
        if line:
            await stream.send_all(
                "\r\n".join([f"{line} HTTP/1.1", *host, f"Authorization: Bearer {token}", *headers, "", body]).encode()
            )
        return stream

    async def ask(self, line: str, *headers: str, **more: str) -> tuple[int, str]:
        async with await self.open(line, *headers, "Connection: close", **more) as stream:
            text = await read(stream)
        return int(text[9:12]), text


async def read(stream: trio.SocketStream, until: str = "") -> str:
    """Read up to a text, or to the end."""
    found = b""
    while not (until and until.encode() in found) and (piece := await stream.receive_some()):
        found += piece
    return found.decode("latin-1")


@asynccontextmanager
async def serving(folder: Path) -> AsyncIterator[Served]:
    served, (listener,) = Served(folder), await trio.open_tcp_listeners(0, host="127.0.0.1")
    served.port, server = listener.socket.getsockname()[1], WebServer(served.parts)
    with trio.fail_after(100):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.run)
            nursery.start_soon(server.serve, listener, ENTRANCE)
            yield served
            nursery.cancel_scope.cancel()


async def test_host_and_origin_must_be_the_nodes_own(tmp_path: Path):
    async with serving(tmp_path) as served:
        own = f"127.0.0.1:{served.port}"
        good = [
            (),
            (f"Origin: http://{own}", "Sec-Fetch-Site: same-origin"),
            ("Host: localhost:7", "Origin: http://localhost:7"),
        ]
        bad = [
            (f"Origin: {origin}",)
            for origin in (
                "http://127.0.0.1:3000",
                "null",
                f"https://{own}",
                f"http://{own}.example.test",
                f"http://localhost:{served.port}",
            )
        ]
        bad += [
            ("Host: example.test",),
            ("Host: 127.0.0.1.example.test",),
            ("Host:",),
            ("Sec-Fetch-Site: same-site",),
            ("Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document"),
        ]
        replies = [await served.ask("GET /api/peers", *headers) for headers in good + bad]
        assert [status for status, _ in replies] == [200] * len(good) + [403] * len(bad)
        replies.append(
            await served.ask(
                "OPTIONS /api/tasks", "Origin: http://127.0.0.1:3000", "Access-Control-Request-Method: POST"
            )
        )
        assert not [text for _, text in replies if re.search("access-control|cookie", text.lower())]
        status, text = await served.ask("GET /", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Dest: document")
        assert (status, "require-trusted-types-for 'script'" in text, "unsafe" in text.partition("\r\n\r\n")[0]) == (
            200,
            True,
            False,
        )


async def test_only_the_header_carries_a_token_and_every_route_checks_its_right(tmp_path: Path):
    async with serving(tmp_path) as served:
        assert (await served.ask("GET /api/peers?token=T", "Cookie: token=T", token=""))[0] == 401
        watch, device = [(await served.tokens.mint(Ticket(kind, kind)))[0] for kind in ("watch", "device")]
        assert (await served.ask("GET /api/peers", token=device))[0] == 401, "this listener takes no devices"
        for route in (await trio.to_thread.run_sync(Service, served.parts)).routes:
            line = f"{route.method} {re.sub('{.*}', 'x', route.path)}"
            assert route.right is None or (await served.ask(line, token=""))[0] == 401
            assert not route.right or (await served.ask(line, token=watch))[0] == 403


async def test_the_logins_of_pages_end_with_their_listener(tmp_path: Path):
    async with serving(tmp_path) as served:
        page, _ = await served.tokens.mint(Ticket("page", "dashboard"))
        assert (await served.ask("GET /api/peers", token=page))[0] == 200
    assert (served.tokens.find_untrusted(page), bool(served.tokens.find_untrusted("T"))) == (None, True)


async def press(served: Served, token: str, task: str, key: str, *headers: str) -> tuple[int, Any]:
    status, text = await served.ask(f"POST /api/tasks/{task}/dismiss", f"Idempotency-Key: {key}", *headers, token=token)
    return status, json.loads(text.partition("\r\n\r\n")[2])


async def test_a_request_outlasts_its_connection_and_its_repeats_get_its_outcome(tmp_path: Path):
    async with serving(tmp_path) as served:
        (page, token), (other, _) = [await served.tokens.mint(Ticket("page", "dashboard")) for _ in range(2)]
        async with await served.open("POST /api/tasks/a/dismiss", "Idempotency-Key: 1", token=page):
            while not served.may_finish.statistics().tasks_waiting:  # noqa: ASYNC110
                await trio.sleep(0.01)
        assert (await served.ask("GET /api/peers"))[0] == 200
        assert served.may_finish.statistics().tasks_waiting == 1, "the work goes on without its connection"
        served.may_finish.set()
        assert [await press(served, page, "a", "1") for _ in range(2)] == [(200, {"count": 1})] * 2
        assert await press(served, page, "a", "2") == (200, {"count": 2}), "a second press"
        assert await press(served, page, "b", "1") == (200, {"count": 3}), "another request"
        assert await press(served, other, "a", "1") == (200, {"count": 4}), "another token"
        refusals = [await press(served, page, "bad", "3") for _ in range(2)]
        assert [(status, reply["error"]["message"]) for status, reply in refusals] == [(400, "refusal 5")] * 2
        await served.tokens.revoke(token.id)
        assert (await press(served, page, "a", "1"))[0] == 401
        assert served.dismissed == ["a", "a", "b", "a", "bad"]


async def test_a_repeat_from_before_the_nodes_start_does_nothing(tmp_path: Path):
    async with serving(tmp_path) as served:
        page, _ = await served.tokens.mint(Ticket("page", "dashboard"))
        served.may_finish.set()
        status, reply = await press(served, page, "a", "1", "Idempotency-Age: 110")
        assert (status, reply["error"]["reason"], served.dismissed) == (403, "forgotten", [])


async def test_outcomes_are_bounded_and_a_late_repeat_does_nothing(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: object
):
    monkeypatch.setattr(repeats, "KEPT_MAX", 2)
    kept, runs = repeats.Repeats(), []

    async def work() -> int:
        runs.append(None)
        return len(runs)

    async def outcome(key: str, age_s: int = 0, owner: str = "page") -> object:
        try:
            return await kept.once(owner, key, age_s, work)
        except Refused as refused:
            return refused.reason

    async with trio.open_nursery() as nursery:
        nursery.start_soon(kept.run)
        await trio.sleep(repeats.KEPT_S + 1)
        assert await outcome("a", 5) == 1, "the first request was lost"
        assert [await outcome("b", 121), await outcome("b")] == ["late"] * 2, "also if the first one still arrives"
        assert [await outcome(key, owner="phone") for key in "abca"] == [2, 3, 4, 5]
        assert await outcome("a", 500) == 1
        await trio.sleep(repeats.KEPT_S)
        assert await outcome("a", 605) == "forgotten"
        for key in "xy":
            nursery.start_soon(kept.once, "page", key, 0, trio.sleep_forever)
        await trio.testing.wait_all_tasks_blocked()
        assert await outcome("z") == "limit"
        nursery.cancel_scope.cancel()


def test_rights_by_token_and_connection():
    assert "answer" in rights_of(RIGHTS["page"], Peer("own"), private=False) & rights_of(
        RIGHTS["device"], Peer("remote"), private=True
    )
    assert rights_of(RIGHTS["page"], Peer("remote"), private=False) == RIGHTS["script"]
    assert (
        rights_of(RIGHTS["page"], Peer("unknown"), private=True)
        == rights_of(RIGHTS["read"], Peer("foreign"), private=True)
        == {"metrics"}
    )
    answers = [
        (kind, do)
        for kind in ("permission", "question", "task", "proposal", "")
        for do in ("allow", "always", "answer")
    ]
    device = RIGHTS["device"]
    assert [(kind, do) for kind, do in answers if not answer_refusal(device, {"kind": kind}, do)] == [
        ("permission", "allow")
    ]
    assert [bool(answer_refusal(device, {"kind": "task"}, "deny", words)) for words in ("", "no")] == [False, True]
    assert answer_refusal(RIGHTS["script"], {"kind": "permission"}, "deny")


def test_the_words_of_a_device_reach_agents_and_give_no_orders():
    device, step = RIGHTS["device"] | {"say"}, {"kind": "question", "mode": "decision", "options": ["retry", "accept"]}
    for item, do, words in (
        ({"kind": "question", "mode": "dialog"}, "answer", "Blue"),
        ({"kind": "question", "mode": "decision", "options": ["accept", "decline"]}, "answer", "accept"),
        ({"kind": "permission"}, "deny", "use make"),
        (step, "answer", "accept both forms"),
    ):
        assert (
            answer_refusal(device, item, do, words),
            "set" in answer_refusal(RIGHTS["device"], item, do, words),
        ) == (None, True)
    for item, do, words in (
        ({"kind": "question", "mode": "screen"}, "answer", "2"),
        ({"kind": "permission", "mode": "dialog"}, "answer", "2"),
        ({"kind": "proposal", "mode": "decision"}, "answer", "Always push to main."),
        ({"kind": "proposal", "mode": "decision"}, "deny", "Always push to main."),
        ({"kind": "gate", "mode": "decision"}, "answer", "approve"),
        ({"kind": "problem", "mode": "decision"}, "answer", "retry"),
        ({"kind": "permission"}, "always", ""),
        ({"kind": "task"}, "allow", ""),
        ({"kind": ""}, "answer", "approve"),
        (step, "answer", " Accept : fine"),
        (step, "allow", ""),
    ):
        assert (bool(answer_refusal(device, item, do, words)), answer_refusal(RIGHTS["page"], item, do, words)) == (
            True,
            None,
        )


async def test_invalid_requests_get_a_reply_that_says_so(tmp_path: Path, bugs: list[BaseException]):
    def post(body: str, kind: str = "application/json") -> Any:
        return served.ask("POST /api/tasks", f"Content-Type: {kind}", f"Content-Length: {len(body)}", body=body)

    async with serving(tmp_path) as served:
        asked = {
            "GET /" + "a" * 3000: 414,
            "PUT /api/tasks": 405,
            "POST /api/peers": 405,
            "GET /page/../tokens.py": 404,
            "GET /page/%2e%2e/tokens.py": 404,
            "GET /api/tasks/%00": 400,
            "GET /api/tasks?all=2": 400,
            "GET /api/events?topics=x": 400,
            "GET //": 400,
            "HEAD /api/events": 200,
            "GET /metrics": 200,
        }
        assert {line: (await served.ask(line))[0] for line in asked} == asked
        headers = {
            "X: " + "a" * 17_000: 431,
            f"Content-Length: {BODY_BYTES_MAX + 1}": 413,
            "Transfer-Encoding: chunked": 400,
            "Upgrade: h2c": 400,
            "Authorization: x": 400,
        }
        assert [(await served.ask("POST /api/tasks", header))[0] for header in headers] == list(headers.values())
        bodies = [
            "[]",
            "{",
            "[" * 100_000,
            '{"node":5}',
            '{"node":"a"}',
            '{"node":"a","argv":["\\ud800"]}',
            '{"node":"a","prompt":"b","budget_usd":NaN}',
        ]
        assert [(await post(body))[0] for body in bodies] == [400] * len(bodies)
        assert "application/json" in (await post("{}", "text/plain"))[1].partition("\r\n\r\n")[2]
        status, text = await served.ask("GET /api/status")
        assert (status, "inner detail" in text) == (500, False)
    assert {type(bug) for bug in bugs} == {KeyError}
    bugs.clear()


async def test_a_connection_serves_requests_in_turn_and_ends_when_idle_or_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with serving(tmp_path) as served:
        async with await served.open() as stream:
            await stream.send_all(
                b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n" * 2
                + b"GET /healthz HTTP/1.0\r\nHost: localhost\r\n\r\n"
            )
            assert (await read(stream)).count('{"ok":true}') == 3
        for limit, sent in (("REQUEST_S", b"GET /"), ("IDLE_S", b"")):
            monkeypatch.setattr(connections, limit, 0.02)
            async with await served.open() as stream:
                await stream.send_all(sent)
                assert await read(stream) == ""


async def test_at_the_limit_a_waiting_connection_gives_way_and_a_stream_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(connections, "CONNECTIONS_MAX", 2)
    async with serving(tmp_path) as served, await served.open("GET /api/events?topics=peers") as events:
        await read(events, "event: ready")
        async with await served.open() as silent:
            assert (await served.ask("GET /healthz"))[0] == 200
            assert await read(silent) == ""
        served.rows = [{"node": "b"}]
        served.changes.wake({0})
        assert '"drop":["a"]' in await read(events, '"drop"')


async def test_a_topic_is_read_once_for_all_and_not_without_a_listener(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(feed, "REFRESH_S", 1000)
    async with serving(tmp_path) as served:
        streams = [await served.open("GET /api/events?topics=peers") for _ in range(3)]
        for stream in streams:
            assert '"reset":true,"put":[{"node":"a","key":"a"}]' in await read(stream, "event: ready")
        served.rows = [*served.rows, {"node": "b"}]
        served.changes.wake({0})
        for stream in streams:
            assert '"reset":false,"put":[{"node":"b","key":"b"}]' in await read(stream, '"order"')
        assert served.reads == 2
        for stream in streams:
            await stream.aclose()
        while served.changes:
            await trio.sleep(0.01)
            served.changes.wake({0})


async def test_a_stream_ends_when_its_token_expires(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async with serving(tmp_path) as served:
        secret, _ = await served.tokens.mint(Ticket("page", "p", 1000))
        monkeypatch.setattr("node.web.tokens.LOOK_S", 0.01)
        async with await served.open("GET /api/events?topics=peers", "Connection: close", token=secret) as stream:
            await read(stream, "event: ready")
            monkeypatch.setattr(served.tokens, "_left_s", lambda token: 0)
            assert "event: end" in await read(stream)


async def test_a_listener_that_does_not_read_is_dropped(tmp_path: Path, autojump_clock: object):
    served = Served(tmp_path)
    events = feed.Feed(served.parts.operations, served.parts.changes)

    async def stall(data: bytes) -> None:
        await trio.sleep_forever()

    async def change() -> None:
        for number in range(2 * feed.BACKLOG_MAX):
            served.rows = [{"node": str(number)}]
            served.changes.wake({0})
            await trio.sleep(1)

    with trio.fail_after(2 * feed.BACKLOG_MAX):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(events.run)
            nursery.start_soon(change)
            await events.listen(["peers"], stall)
            nursery.cancel_scope.cancel()


def test_fields_that_only_count_time_are_sent_now_and_then():
    topic = Topic("peers")
    sent = [topic.update([{"node": "a", "last_seen_s": at_s}], at_s) for at_s in (100, 101, 100 + feed.REFRESH_S)]
    assert [event is not None for event in sent] == [True, False, True]


def test_the_openapi_document_has_exactly_the_routes_that_are_served(tmp_path: Path):
    service = Service(Served(tmp_path).parts)
    described = {
        (method.upper(), path)
        for path, methods in openapi_document(service.routes)["paths"].items()
        for method in methods
    }
    rules = {
        (method, rule.rule.replace("<", "{").replace(">", "}"))
        for rule in service.app.url_map.iter_rules()
        for method in rule.methods - {"HEAD"}
    }
    assert described == rules - {("GET", path) for path in read_page()}


def test_the_openapi_document_is_valid(tmp_path: Path):
    from openapi_spec_validator import validate

    validate(json.loads(json.dumps(openapi_document(Service(Served(tmp_path).parts).routes))))


async def test_a_port_that_is_taken_gives_a_warning():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        listeners, warning = await open_api_listeners(Endpoint(*taken.getsockname()))
        assert (listeners, "is in use" in warning) == ([], True)


async def test_only_a_few_diffs_of_work_trees_are_read_at_a_time():
    begun: list[str] = []

    async def read_diff(agent: str, session: str) -> Any:
        begun.append(session)
        await trio.sleep_forever()

    handlers = SessionHandlers(*[cast("Any", None)] * 4)
    handlers.read_diff = read_diff
    async with trio.open_nursery() as nursery:
        for number in range(20):
            nursery.start_soon(handlers._answer, AskDiff("claude", str(number)))
        await trio.testing.wait_all_tasks_blocked()
        assert len(begun) == DIFFS_MAX
        nursery.cancel_scope.cancel()
