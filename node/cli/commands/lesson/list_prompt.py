"""``lesson list --prompt``: prints the lessons that a new session would get."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from node.cli.console import Console
from node.learning.lessons.wording import left_out_note


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``lesson list --prompt``."""
    parser.add_argument("--project", metavar="PROJECT", help="for this project (default: that of this folder)")
    parser.add_argument(
        "--files", nargs="+", action="extend", metavar="PATH", help="for work on these files or folders"
    )
    parser.set_defaults(act=_list)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    try:
        cwd = os.getcwd()
    except OSError:
        raise Usage("the current directory no longer exists") from None
    found: Any = console.call(
        "lesson.list.prompt", {"cwd": cwd, "project": arguments.project, "files": arguments.files or []}
    )
    return console.show(found, _print_curriculum)


def _print_curriculum(console: Console, found: Any) -> None:
    if found["text"]:
        console.line(found["text"])
        if note := left_out_note(found.get("left_out", ())):
            console.flush()
            console.note(note)
    elif found["enabled"]:
        console.note(
            f"a session in {found['project'] or 'this folder'} gets no lessons; "
            "a text must be for this project, and needs hivemesh lesson accept first"
        )
    else:
        console.note("sessions get no lessons: hive.lessons is off, or hive.max_prompt_units is 0")
