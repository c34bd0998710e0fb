"""The MCP server's answers that need no node."""

import json

import pytest

from node.hooks.mcp.protocol import ToolCall, parse_message_untrusted


@pytest.mark.parametrize("is_off", [False, True])
def test_no_call_reaches_the_node_while_the_tools_are_switched_off(is_off: bool):
    call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "read_inbox"}}
    assert isinstance(parse_message_untrusted(json.dumps(call).encode(), is_off=is_off), ToolCall) != is_off
