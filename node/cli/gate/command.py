"""``gate``: sets the gate's mode, and explains and reviews its decisions."""

from __future__ import annotations

import argparse

from node.cli.gate import ask, decisions, drill, insights, lines, mode, review

SUBCOMMANDS = (mode, lines, ask, review, decisions, insights, drill)
"""Modules of the subcommands, in the order of the help."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``gate``."""
    inner = parser.add_subparsers()
    for module in SUBCOMMANDS:
        module.add_to(inner)
