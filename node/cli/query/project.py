"""``project assign``: says which of several repositories with one name the ``allow`` lines and shares of that name are
for.
"""

from __future__ import annotations

import argparse
import os
from typing import Any

from node.cli.client import call
from node.cli.console import Console, counted, shown


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``project``."""
    inner = parser.add_subparsers(required=True)
    assign = inner.add_parser("assign")
    assign.add_argument("folder", metavar="FOLDER", nargs="?", help="a git repository; default: the current directory")
    assign.add_argument(
        "--project", metavar="NAME", help="the name in the lines and shares; default: that of the repository"
    )
    assign.set_defaults(act=_assign)


def _assign(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(
        console.home,
        "project.assign",
        {"folder": os.path.abspath(arguments.folder or "."), "project": arguments.project},
    )
    return console.show(found, _print_assigned)


def _print_assigned(console: Console, found: Any) -> None:
    if found["lines"] or found["shares"]:
        console.line(
            shown(
                f"{counted(found['lines'], 'allow line')} and {counted(found['shares'], 'share')} of "
                f"{found['project']} now hold only in {found['repository']}"
            )
        )
    else:
        console.line(f"every allow line and share of {found['project']} has its repository already")
