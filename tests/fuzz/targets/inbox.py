"""Targets of the inbox: an agent's tool call, and the messages about the items of sessions."""

from __future__ import annotations

import json
from dataclasses import asdict
from functools import partial

from mesh.base.codec import Malformed, encode
from node.base.agents.codex.requests import read_request_untrusted
from node.base.messages.inbox import DIALOG, INBOX_MESSAGES, AskHooks, AskWhole, HooksState, SessionRequest, WholeChunk
from node.hooks.report import parse_object_untrusted
from node.inbox.items.call_text import call_text_untrusted
from node.inbox.items.item import make_item
from node.inbox.records import BODY_BYTES_MAX
from node.learning.gate.accepted_lines import GateState, Line, parse_state_untrusted
from tests.fuzz.target import Target

CALLS = (
    {"command": "make", "description": "build"},
    {"file_path": "/a", "old_string": "one", "new_string": "two", "content": "three\n"},
    {"plan": "Mend it.", "questions": [{"question": "Which?", "options": [{"label": "This", "description": "one"}]}]},
)
STATE = GateState((Line("allow command=make", ("a" * 26,), "k", 1),), {"b": 2}, {"shop": "auto"}, "shop")
MESSAGES = (AskWhole(bytes(16)), WholeChunk(b"text"), AskHooks(), HooksState(True))


def take_request(data: bytes) -> None:
    try:
        method, params = json.loads(data)
    except (ValueError, TypeError, RecursionError):
        return
    if request := read_request_untrusted(str(method), params):
        call_text_untrusted(request.tool, request.tool_input or {}, None)


def take_call(data: bytes) -> None:
    """Whatever the input, every tool's item fits into a record."""
    given = parse_object_untrusted(data)
    if given is None:
        raise Malformed("no object")
    for tool in ("Bash", "Edit", "Write", "AskUserQuestion", "ExitPlanMode"):
        item = make_item(
            "permission",
            "s",
            call_text_untrusted(tool, given, "one\n"),
            SessionRequest(DIALOG, "claude"),
            nonce=bytes(48),
            now_ms=0,
        )
        assert len(encode(item.published())) <= BODY_BYTES_MAX


INBOX = {
    "node.learning.gate.accepted_lines.parse_state_untrusted": Target(
        lambda data: parse_state_untrusted(parse_object_untrusted(data)), (json.dumps(asdict(STATE)).encode(),)
    ),
    "node.base.agents.codex.requests.read_request_untrusted": Target(
        take_request,
        (
            b'["item/commandExecution/requestApproval",{"command":"/bin/sh -c make","kind":"command"}]',
            b'["item/fileChange/requestApproval",{"changes":[{"path":"a","kind":{"type":"add"},"diff":"b"}]}]',
            b'["item/tool/requestUserInput",{"questions":[{"id":"a","question":"b","options":[{"label":"c"}]}]}]',
            b'["mcpServer/elicitation/request",{"serverName":"a","mode":"form","message":"b",'
            b'"requestedSchema":{"properties":{"c":{"type":"string","enum":["d"]}},"required":["c"]}}]',
        ),
        ("node.base.agents.mcp_forms.read_form_untrusted",),
    ),
    "node.inbox.items.call_text.call_text_untrusted": Target(
        take_call, tuple(json.dumps(call).encode() for call in CALLS)
    ),
    "mesh.base.codec.Registry.decode_untrusted inbox": Target(
        partial(INBOX_MESSAGES.decode_untrusted, bytes_max=60_000), tuple(map(INBOX_MESSAGES.encode, MESSAGES))
    ),
}
