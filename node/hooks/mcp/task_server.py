"""The MCP servers of a delegated agent and of a job's reviewer, which reach the node by their task's socket."""

from __future__ import annotations

import os
import time

from node.base.operations.protocol import STEP_SOCKET, TASK_SOCKET
from node.hooks.mcp.server import CONNECT_S, Server
from node.hooks.mcp.tools import RUN_CODE, TASK_TOOLS


class TaskServer(Server):
    """A server in the folder of the task's gate."""

    def __init__(self, folder: str) -> None:
        os.chdir(folder)  # Its whole path may be too long for a socket.
        super().__init__(lambda: _wait_for(TASK_SOCKET), tools=TASK_TOOLS)


class ReviewerServer(Server):
    """A server with the one tool ``run_code``, in the folder of the task's gate."""

    def __init__(self, folder: str) -> None:
        os.chdir(folder)
        super().__init__(
            lambda: _wait_for(STEP_SOCKET),
            "Its tool run_code runs the code under review.",
            tools={"run_code": RUN_CODE},
        )


def _wait_for(address: str) -> str:
    """Return the socket's address, after a short wait if a busy node opens it later than the agent starts."""
    until = time.monotonic() + 2 * CONNECT_S
    while not os.path.exists(address) and time.monotonic() < until:
        time.sleep(0.05)
    return address
