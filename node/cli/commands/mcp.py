"""``mcp``: serves the agents' tools on standard input and output, for clients that have no plugin."""

from __future__ import annotations

import argparse
import os

from node.cli.console import Console
from node.hooks.mcp.command import server_argv


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``mcp``, which has no arguments."""
    parser.set_defaults(act=_serve)


def _serve(arguments: argparse.Namespace, console: Console) -> int:
    if os.isatty(0):
        console.note(
            "this is an MCP server, which waits for a client's messages; Ctrl-D ends it. To give it to your agents: "
            "hivemesh init"
        )
    argv = server_argv(console.home)
    os.execv(argv[0], argv)
