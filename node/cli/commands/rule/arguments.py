"""``rule mode|log|review|suggest|drill``: their arguments, under the released name ``gate``."""

from __future__ import annotations

import argparse

from node.cli.commands.rule import accepted, drill, log, mode, review, suggest, test

SUBCOMMANDS = (mode, accepted, test, review, log, suggest, drill)
"""Modules of the subcommands, in the order of the help."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``gate``."""
    inner = parser.add_subparsers()
    for module in SUBCOMMANDS:
        module.add_to(inner)
