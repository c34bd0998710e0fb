"""Command line and environment of the MCP server, for the agents' plugins and for ``hivemesh mcp``."""

from __future__ import annotations

import os
import sys

from node.base.home.paths import Home

SCRIPT = os.path.abspath(__file__).rsplit("/", 3)[0] + "/mcp/start.py"
"""Installed plugins name this path, so the script stays where released versions have it."""
MARK = {"AI_AGENT": "hivemesh-mcp"}
"""Variable by which the node takes a plugin's server for an agent's, whatever its parent is called, and after that has
ended.
"""


def server_argv(home: Home) -> list[str]:
    """Build the arguments that start the server; they depend on no environment variable and no current directory."""
    return [sys.executable, "-I", "-S", SCRIPT, home.data_dir]


def server_entry(argv: list[str]) -> dict[str, object]:
    """Describe the server as the agents' settings do."""
    program, *arguments = argv
    return {"command": program, "args": arguments, "env": MARK}
