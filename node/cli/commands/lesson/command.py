"""``lesson``: lists, teaches, shares and deletes lessons."""

from __future__ import annotations

import argparse

from node.cli.commands.lesson import export_import, list_add_remove, show_mute, sync

SUBCOMMANDS = (list_add_remove, show_mute, export_import, sync)
"""Modules of the subcommands, in the order of the help."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``lesson``."""
    inner = parser.add_subparsers(required=True)
    for module in SUBCOMMANDS:
        module.add_to(inner)
