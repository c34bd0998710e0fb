"""The process that Claude Code's mod starts: it waits for a person's replies, and prints each as a line of JSON.

The mod submits them as the user's prompts. So they are taken only from a node that passes the check of callers: a tool
call could listen at the socket's path too.
"""

from __future__ import annotations

import json
from functools import partial

from node.base.home.paths import Home, control_address
from node.base.operations.caller import agents_behind, read_chain, read_makers
from node.hooks.client import NodeClient
from node.hooks.protocol import LISTEN, MOD_FAILED, MOD_OFF, hooks_address

RECONNECT_S = 2.0
"""Seconds between the attempts to reach a node that is down."""
_FOREVER = float("inf")


def is_persons_process(home: Home, pid: int) -> bool:
    """Tell whether a process is known, and no agent has started it, other than the one that made this home."""
    chain = read_chain(pid)
    return bool(chain) and agents_behind(chain) <= read_makers(home)


def run_listener(home: Home, agent: str, *, failed: str, done: str, output: str) -> None:
    """Print replies until the agent ends; or only report the message that has ``failed``, or a command that is done."""
    # The node knows the session by the process, which stays the same after /clear.
    report = {"agent": agent, "name": LISTEN, "session": LISTEN, "call_id": failed or done, "text": output}
    report["reason"] = MOD_FAILED if failed else ""
    while True:
        node = NodeClient(hooks_address(control_address(home)), partial(is_persons_process, home))
        reply = node.ask(report, taken_s=_FOREVER, wait_s=_FOREVER) or {}
        if failed or done or reply.get("verdict") == MOD_OFF:
            return
        if reply.get("tool_input"):
            print(json.dumps(reply["tool_input"]), flush=True)
        elif not node.parents.wait(RECONNECT_S):
            return
