"""The targets of the HTTP interface."""

from __future__ import annotations

import json
import os
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from node.web.arguments import parse_body_untrusted, parse_query_untrusted
from node.web.listener_rules import Entrance
from node.web.request_filter import BODY_BYTES_MAX, Head, read_head_untrusted
from node.web.tokens import RIGHTS, Ticket, TokenStore, parse_tokens_untrusted
from tests.fuzz.target import Target

_ENTRANCE = Entrance(frozenset({"localhost"}), frozenset())
_FIELDS = {"text": str, "count": int, "all": bool, "usd": float, "argv": list}


def _head(data: bytes) -> None:
    head = read_head_untrusted(data, _ENTRANCE)
    if not isinstance(head, Head):
        raise Refused("no request")
    assert head.length <= BODY_BYTES_MAX
    assert head.used <= len(data)
    assert head.rebuilt.index(b"\r\n\r\n") == len(head.rebuilt) - 4
    assert head.rebuilt.count(b"\n") == head.rebuilt.count(b"\r\n")


def _typed(found: dict[str, object]) -> None:
    assert all(isinstance(value, (float, int) if name == "usd" else _FIELDS[name]) for name, value in found.items())
    json.dumps(found, allow_nan=False, ensure_ascii=False).encode()


def _file(data: bytes) -> None:
    anchor, _, tokens = parse_tokens_untrusted(data)
    assert "/" not in anchor
    assert all(token.kind in RIGHTS for token in tokens)


def _secret(data: bytes) -> None:
    store, text = TokenStore(Path(os.devnull), read_clock, bool, print), data.decode(errors="surrogateescape")
    store.accept_for_run(Ticket("script", "a"), "secret")
    assert (store.find_untrusted(text) is not None) == (text == "secret")
    assert store.take_code_untrusted(text) is None
    assert store.prove_untrusted(text, text) is None


WEB: dict[str, Target] = {
    "node.web.request_filter.read_head_untrusted": Target(
        _head,
        (
            b"POST /api/tasks HTTP/1.1\r\nHost: localhost:1\r\nOrigin: http://localhost:1\r\n"
            b"Authorization: Bearer x\r\nContent-Length: 2\r\n\r\n{}",
        ),
    ),
    "node.web.arguments.parse_query_untrusted": Target(
        lambda data: _typed(parse_query_untrusted(data, _FIELDS)), (b"text=a%20b&count=3&all=1",)
    ),
    "node.web.arguments.parse_body_untrusted": Target(
        lambda data: _typed(parse_body_untrusted(data, _FIELDS)), (b'{"text":"a","usd":1.5,"argv":["x"],"all":true}',)
    ),
    "node.web.tokens.parse_tokens_untrusted": Target(
        _file, (b'{"anchor":"anchor-1","changed_ns":5,"tokens":[["a","b","read","c","",1,null]],"may_say":["a"]}',)
    ),
    "node.web.tokens.TokenStore.find_untrusted": Target(
        _secret,
        (b"secret",),
        ("node.web.tokens.TokenStore.take_code_untrusted", "node.web.tokens.TokenStore.prove_untrusted"),
    ),
}
