"""``session pause|resume``: a hold on one session."""

from __future__ import annotations

import argparse

from node.cli.commands.fleet.hold import declare_holds


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``session pause``."""
    declare_resume(parser)
    parser.add_argument("--reason", metavar="TEXT", help="shown to the agent, and in lists")
    parser.set_defaults(operation="hold.on")


def declare_resume(parser: argparse.ArgumentParser) -> None:
    """Declare ``session resume``."""
    declare_holds(parser)
    parser.add_argument(
        "session", metavar="SESSION", type=_not_empty, help="a session or its terminal, as a list prints it"
    )
    parser.set_defaults(operation="fleet.release")


def _not_empty(name: str) -> str:
    if not name:
        raise argparse.ArgumentTypeError("the name is empty")
    return name
