"""``lesson add --evidence``: makes lessons of a project's evidence, or of a finding in a message."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from node.base.projects.work_tree import working_folder
from node.cli.commands.lesson.list_add_remove import SLOW_S
from node.cli.console import Console, counted, shown


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``lesson add --evidence``."""
    parser.add_argument(
        "message", nargs="?", metavar="MESSAGE", help="id of a message; of a handoff, what was tried is taken"
    )
    parser.add_argument(
        "--project", metavar="PROJECT", help="for this project (default: that of the message or this folder)"
    )
    parser.set_defaults(act=_add)


def _add(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.project == "":
        raise Usage("--project is empty")
    if arguments.message:
        return _promote_message(arguments, console)
    try:
        cwd = os.getcwd()
    except OSError:
        raise Usage("the current directory no longer exists") from None
    found: Any = console.call(
        "lesson.add.evidence", {"cwd": cwd, "project": arguments.project}, timeout_s=SLOW_S, on_event=console.show_event
    )
    return console.show(found, _print_promoted)


def _print_promoted(console: Console, found: Any) -> None:
    console.text(
        f"read {counted(found['learned'], 'new decision')}; sessions in {shown(found['project'])} start with "
        f"{counted(len(found['lessons']), 'lesson')}"
    )
    if found["text"]:
        console.line(found["text"])
    for finding in found["findings"]:
        console.text(f"the last hand-over has a finding: {shown(finding['text'])}", indent=2)
        console.text(f"to make it a lesson: hivemesh lesson add --evidence {shown(finding['message'][:12])}")


def _promote_message(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("lesson.add.evidence", {"message": arguments.message})
    if not (project := arguments.project or found["project"]):
        raise Usage("this message belongs to no project", hint="name one with --project")
    if not console.as_json or console.may_ask():
        console.warn(
            f"from {'a person' if found['by'] == 'person' else 'an agent'} on {shown(found['name'])}:\n"
            f"  > {shown(found['text'])}",
            quotes=True,
        )
    console.confirm(f"Tell this to every new session in {shown(project)}?", "nothing was changed", reason="needs_yes")
    args = {"text": found["text"], "project": project, "folder": working_folder()}
    if not found.get("by_user"):
        from hive.unit import NOT_TYPED

        args["subject"] = NOT_TYPED
    lesson: Any = console.call("lesson.add", args)
    return console.show_text(lesson, f"learned {shown(lesson['lesson'])} ({shown(lesson['scope'])})")
