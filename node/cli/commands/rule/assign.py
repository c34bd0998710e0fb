"""``rule assign``: says which of several repositories with one name the ``allow`` lines and shares of that name are
for.
"""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from node.base.projects.identity import valid_marks
from node.cli.console import Console, counted, shown


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``rule assign``."""
    parser.add_argument(
        "folder",
        metavar="FOLDER",
        nargs="?",
        help="a git repository, or its id in a warning; default: the current directory",
    )
    parser.add_argument(
        "--project", metavar="NAME", help="the name in the lines and shares; default: that of the repository"
    )
    parser.add_argument("--carry", action="store_true", help="assign the project's files of tasks.carry instead")
    parser.add_argument("--lessons", action="store_true", help="assign its lessons without a repository instead")
    parser.set_defaults(act=_assign)


def _assign(arguments: argparse.Namespace, console: Console) -> int:
    place = arguments.folder or "."
    if valid_marks(place) != place or os.path.isdir(place):
        place = os.path.abspath(place)
    elif not arguments.project or not (arguments.carry or arguments.lessons):
        raise Usage("a repository's id needs --project, and --carry or --lessons", hint="see: hivemesh status")
    args = {"folder": place, "project": arguments.project, "carry": arguments.carry, "lessons": arguments.lessons}
    found: Any = console.call("rule.assign", args)
    return console.show(found, _print_assigned)


def _print_assigned(console: Console, found: Any) -> None:
    from node.sessions.share.stored_questions import TITLES

    if stored := " and ".join(title for subject, title in TITLES.items() if found.get(subject)):
        console.line(shown(f"only {found['repository']} gets the {stored} of {found['project']}"))
    elif found["lines"] or found["shares"]:
        console.line(
            shown(
                f"{counted(found['lines'], 'allow line')} and {counted(found['shares'], 'share')} of "
                f"{found['project']} now hold only in {found['repository']}"
            )
        )
    else:
        console.line(f"every allow line and share of {found['project']} has its repository already")
