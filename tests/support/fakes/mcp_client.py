"""A client of the agents' MCP server that sends raw lines, for what the official SDK does not send."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from node.base.home.paths import Home
from node.hooks.mcp.command import server_argv


def call_line(number: object, tool: object, arguments: object = None, **params: object) -> bytes:
    message = {
        "jsonrpc": "2.0",
        "id": number,
        "method": "tools/call",
        "params": {"name": tool, "arguments": arguments, **params},
    }
    return json.dumps(message).encode()


class RawClient:
    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self.process = process

    def send(self, *lines: bytes) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(b"".join(line + b"\n" for line in lines))
        self.process.stdin.flush()

    def receive(self) -> Any:
        assert self.process.stdout is not None
        return json.loads(self.process.stdout.readline())

    def call(self, tool: str, **arguments: object) -> tuple[bool, str]:
        """Call a tool; returns whether it failed, and its text."""
        self.send(call_line("call", tool, arguments))
        reply = self.receive()
        assert reply["id"] == "call", reply
        return reply["result"]["isError"], reply["result"]["content"][0]["text"]


@contextmanager
def open_client(home: Home, **options: Any) -> Iterator[RawClient]:
    """Start the server as a plugin does."""
    with subprocess.Popen(server_argv(home), stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options) as process:
        try:
            yield RawClient(process)
        finally:
            process.kill()
