"""``show``: shows whatever a list printed."""

from __future__ import annotations

import argparse

from node.cli.console import Console
from node.cli.names.resolve import NAME_HELP, require, run_instead


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``show``."""
    parser.add_argument("id", metavar="NAME", help=f"{NAME_HELP}; also an inbox item or a machine")
    parser.set_defaults(act=_show)


def _show(arguments: argparse.Namespace, console: Console) -> int:
    target = require(console, arguments.id, machines=True)
    if target.kind == "machine":
        return run_instead(arguments, console, ("fleet", f"--machine={target.id}"))
    if target.kind == "job":
        return run_instead(arguments, console, ("job", "show"), target.whole_name)
    if target.kind == "item":
        return run_instead(arguments, console, ("inbox", "show"), target.id)
    if target.kind == "task" and target.facts:
        return run_instead(arguments, console, ("task", "show"), target.id)
    named = target.id if target.kind == "terminal" else target.session or target.id
    return run_instead(arguments, console, ("session", "show"), named)
