"""``hive``: lists, teaches, shares and deletes lessons."""

from __future__ import annotations

import argparse

from node.cli.hive import agent_files, curriculum, export, lessons, promote, share, view

SUBCOMMANDS = (lessons, view, curriculum, promote, share, export, agent_files)
"""Modules of the subcommands, in the order of the help."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``hive``."""
    inner = parser.add_subparsers(required=True)
    for module in SUBCOMMANDS:
        module.add_to(inner)
