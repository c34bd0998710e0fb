"""``hivemesh`` without a command."""

from __future__ import annotations

import argparse
from collections.abc import Callable

from mesh.base.errors import NotRunning
from node.cli.console import Console
from node.cli.limits.report import show_on_return
from node.cli.sessions.fleet import show_fleet


def without_command(console: Console, parser_of: Callable[[str], argparse.ArgumentParser]) -> int:
    """Show the fleet, or how to start if no node runs."""
    try:
        show_on_return(console)
        code = show_fleet(console, {})
        if console.on_terminal:
            console.flush()
            console.note("all of it live on one screen: hivemesh fleet tui")
        return code
    except NotRunning:
        pass
    start = {
        "hivemesh up -d": "start this machine's node",
        "hivemesh invite": "then invite another machine; there: hivemesh join -",
        "hivemesh --help": "list all commands",
    }
    commands = [console.advice(f"{command} ").rstrip() for command in start]
    width = max(map(len, commands))
    lines = [f"{command:<{width}}  {about}" for command, about in zip(commands, start.values(), strict=True)]
    if console.as_json:
        console.json({"start_here": lines})
        return 0
    for line in lines:
        console.line(line)
    return 0
