"""Check of the MCP server for ``doctor``: starts it as a plugin's ``.mcp.json`` says, and calls a tool."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Mapping
from typing import NamedTuple

from node.hooks.mcp.tools import SERVER

PROBE_S = 30.0
"""Seconds that the server has for its replies; then it counts as broken."""
_REQUESTS: tuple[tuple[str, dict[str, object]], ...] = (
    (
        "initialize",
        {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "doctor", "version": "1"}},
    ),
    ("tools/list", {}),
    ("tools/call", {"name": "list_agents", "arguments": {}}),
)


class Probed(NamedTuple):
    """The number of tools that the server lists, and the text of the call's error or an empty one."""

    tools: int
    failure: str


def probe_server(config: bytes, environ: Mapping[str, str]) -> Probed | None:
    """Run the server of a ``.mcp.json``; None if it does not run or does not speak MCP."""
    lines = "".join(
        json.dumps({"jsonrpc": "2.0", "id": at, "method": method, "params": params}) + "\n"
        for at, (method, params) in enumerate(_REQUESTS)
    )
    try:
        server = json.loads(config)["mcpServers"][SERVER]
        # Without its variables, so that the call is that of who runs the check.
        argv = [server["command"], *server["args"]]
        done = subprocess.run(
            argv, input=lines.encode(), env=environ, cwd="/", capture_output=True, timeout=PROBE_S, check=False
        )
        results = {reply["id"]: reply["result"] for reply in map(json.loads, done.stdout.splitlines())}
        called = results.get(2, {"isError": True, "content": [{"text": "the node does not answer"}]})
        return Probed(len(results[1]["tools"]), str(called["content"][0]["text"]) if called["isError"] else "")
    except (OSError, ValueError, TypeError, LookupError, RecursionError, subprocess.SubprocessError):
        return None
