"""``share index``: indexes a project, searches the index, and answers outsiders.

These commands run without a node, so outsiders never reach one.
"""

from __future__ import annotations

import argparse

from node.cli.commands.share.index import ask, build, publish, semantic, serve, status, stdio, verify
from node.cli.commands.share.index import eval as evaluate

SUBCOMMANDS = (build, status, ask, evaluate, verify, semantic, serve, stdio, publish)
"""Modules of the subcommands, in the order of the help."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``query``."""
    inner = parser.add_subparsers(required=True)
    for module in SUBCOMMANDS:
        module.add_to(inner)
