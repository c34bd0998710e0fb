"""The agents' MCP server: its start, its memory, the size of its list, and calls of a session.

The targets are 15 MB, 6000 bytes and 50 ms a call.
"""

from __future__ import annotations

import json
import re
import statistics
import sys
import tempfile
import time
from pathlib import Path

from node.hooks.mcp.command import server_argv
from tests.fakes.mcp_client import call_line, open_client
from tests.process.coordination import home_of, open_fleet
from tests.process.nodes import NEAR_S, repository

CALLS = {
    "whoami": {},
    "list_agents": {},
    "read_inbox": {"peek": True},
    "publish": {"to": "nobody", "text": "hello"},
    "claim_paths": {"paths": ["a.py"], "minutes": 5},
}
_CLIENT = """
import json, subprocess, sys, time
with subprocess.Popen(sys.argv[1:], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
    for line in sys.stdin.buffer:
        began = time.perf_counter()
        server.stdin.write(line)
        server.stdin.flush()
        reply = server.stdout.readline()
        print(json.dumps([1000 * (time.perf_counter() - began), json.loads(reply)["result"]["isError"]]))
"""
"""Runs below the session's process, so that the node has to prove the caller."""


def main(rounds: int = 50) -> None:
    with tempfile.TemporaryDirectory() as folder, open_fleet(Path(folder), "laptop") as fleet:
        home, began_s = home_of(node := fleet.nodes[0]), time.perf_counter()
        with open_client(home) as client:
            client.send(b'{"jsonrpc":"2.0","id":1,"method":"tools/list"}')
            size, start_ms = len(client.process.stdout.readline()), 1000 * (time.perf_counter() - began_s)
            for _ in range(rounds):
                client.call("list_agents")
            peak_kb = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{client.process.pid}/status").read_text())[1])
        print(f"start and tools/list {start_ms:.0f} ms, {size} bytes; peak memory {peak_kb / 1000:.1f} MB")
        session = fleet.session(node, repository(node), role="impl")
        for tool, arguments in CALLS.items():
            lines = (call_line(1, tool, arguments).decode() + "\n") * (rounds + 1)
            _, out, _ = session.begin([sys.executable, "-c", _CLIENT, *server_argv(home)], stdin=lines).result(NEAR_S)
            (first_ms, *times), failed = zip(*map(json.loads, out.splitlines()), strict=True)
            print(
                f"{tool:12} p50 {statistics.median(times):5.1f} ms  max {max(times):5.1f} ms  first {first_ms:5.0f} "
                f"ms  {sum(failed)} failed"
            )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
