"""The targets of the agents' tools: a client's messages, the node's answers, and the arguments of slash commands."""

from __future__ import annotations

import json

from node.base.operations.call import parse_request_untrusted
from node.base.system.fast_json import dumps
from node.cli.commands.slash import parse_arguments_untrusted
from node.hooks.mcp.protocol import Request, ToolCall, parse_answer_untrusted, parse_message_untrusted
from node.hooks.mcp.tools import OPERATIONS
from tests.fuzz.target import Target
from tests.support.fakes.mcp_client import call_line


def handle(data: bytes) -> None:
    found = parse_message_untrusted(data)
    if isinstance(found, ToolCall):
        assert parse_request_untrusted(found.line[:-1]).operation in OPERATIONS
    elif isinstance(found, dict):
        json.dumps(json.loads(dumps(found)), allow_nan=False, ensure_ascii=False).encode()


TOOL_TARGETS = {
    "node.hooks.mcp.protocol.parse_message_untrusted": Target(
        handle,
        (
            call_line(1, "claim_paths", {"paths": ["a"], "minutes": 5, "free": False}, _meta={"threadId": "t"}),
            call_line(
                "a",
                "submit_task",
                {"prompt": "a", "budget_usd": 1.5},
                _meta={"io.modelcontextprotocol/protocolVersion": "2026-07-28"},
            ),
            b'{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"2025-06-18"}}',
            b'{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":3}}',
        ),
    ),
    "node.hooks.mcp.protocol.parse_answer_untrusted": Target(
        lambda data: dumps(parse_answer_untrusted(Request(1, is_current=True), data)),
        (b'{"result":{"role":"impl"}}', b'{"event":{}}', b'{"error":{"kind":"usage","message":"no","exit":2}}'),
    ),
    "node.cli.commands.slash.parse_arguments_untrusted": Target(
        lambda data: parse_arguments_untrusted(data.decode(errors="replace")), (b"--project 'a b' $(x)\n",)
    ),
}
