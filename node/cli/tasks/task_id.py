"""The argument ID of commands for one task. On a terminal it can be left out, and the newest task is used."""

from __future__ import annotations

from mesh.base.errors import Usage
from node.cli.client import call
from node.cli.console import Console, shown

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any


def add_task_id(parser: argparse.ArgumentParser) -> None:
    """Declare the argument."""
    parser.add_argument("id", metavar="ID", nargs="?", help="id of the task, or the start of the id; default on a terminal: the newest task")


def task_id(arguments: argparse.Namespace, console: Console) -> str:
    """Return the stated id, or that of the newest task that this machine requested, which is printed.

    Raises:
        Usage: No id is stated, and there is no terminal or no task.
    """
    if arguments.id is not None:
        return str(arguments.id)
    if not console.may_ask():
        raise Usage("the id of a task is missing", hint="list the tasks: hivemesh tasks")
    tasks: Any = call(console.home, "tasks", {"all": True})
    newest = next((task for task in tasks if task.get("side") != "worked"), None)
    if newest is None:
        raise Usage("there is no task yet", hint="start one: hivemesh run NODE -- CMD")
    from node.cli.tasks.task_report import first_line, what

    console.note(f"task {shown(newest['task'])[:12]} on {shown(newest['name'])}: {shown(first_line(what(newest)))}", quotes=True)
    return str(newest["task"])
