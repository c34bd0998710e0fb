"""``hook``: help and usage errors of the hook. The launcher runs an ordinary call without loading this module."""

from __future__ import annotations

import argparse
import os

from mesh.base.errors import Usage
from node.base.agents.registry import names_with
from node.cli.console import Console


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``hook``."""
    parser.add_argument(
        "event", metavar="EVENT", help="such as PreToolUse; the agent's JSON is read from the standard input"
    )
    parser.add_argument(
        "--agent", choices=names_with("hook"), help="the calling agent (default: recognised from the input)"
    )
    parser.set_defaults(act=_hook)


def _hook(arguments: argparse.Namespace, console: Console) -> int:
    from node.hooks.program import Hook

    if os.isatty(0):
        raise Usage(
            "hook reads an agent's JSON from its standard input",
            hint='to try a rule: hivemesh rule test Bash "COMMAND"',
        )
    Hook([arguments.event, "--agent", arguments.agent or "", "--home", console.home.data_dir]).run()
