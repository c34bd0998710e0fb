"""The MCP server of a delegated agent, which reaches the node by the task's socket."""

from __future__ import annotations

import os
import time

from node.base.operations.protocol import TASK_SOCKET
from node.hooks.mcp.server import CONNECT_S, Server


class TaskServer(Server):
    """A server in the folder of the task's gate."""

    def __init__(self, folder: str) -> None:
        os.chdir(folder)  # Its whole path may be too long for a socket.
        super().__init__(_find_task_socket)


def _find_task_socket() -> str:
    """Return the socket's address, after a short wait if a busy node opens it later than the agent starts."""
    until = time.monotonic() + 2 * CONNECT_S
    while not os.path.exists(TASK_SOCKET) and time.monotonic() < until:
        time.sleep(0.05)
    return TASK_SOCKET
