"""``hive``: lists, teaches, shares and deletes lessons."""

from __future__ import annotations

import argparse

from node.cli.hive import claude, curriculum, export, lessons, promote, share, view

SUBCOMMANDS = (lessons, view, curriculum, promote, share, export, claude)
"""Modules of the subcommands, in the order of the help."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``hive``."""
    inner = parser.add_subparsers(required=True)
    for module in SUBCOMMANDS:
        module.add_to(inner)
