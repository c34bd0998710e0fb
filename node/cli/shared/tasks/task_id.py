"""The argument NAME of a verb. On a terminal it can be left out, and the newest task is used."""

from __future__ import annotations

from mesh.base.errors import Usage
from node.base import replies
from node.cli.console import Console, shown
from node.cli.names.resolve import NAME_HELP

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse


def add_task_id(parser: argparse.ArgumentParser, about: str = NAME_HELP) -> None:
    """Declare the argument."""
    parser.add_argument("id", metavar="NAME", nargs="?", help=f"{about}; default on a terminal: the newest task")


def task_id(arguments: argparse.Namespace, console: Console, *, applied: bool = False) -> str:
    """Return the stated name, or the id of the newest task that this machine requested, which is printed.

    With ``applied``, a task whose changes are in a work tree goes before newer ones.

    Raises:
        Usage: No id is stated, and there is no terminal or no task.
    """
    if arguments.id is not None:
        return str(arguments.id)
    if not console.may_ask():
        raise Usage("the id of a task is missing", hint="list the tasks: hivemesh task list")
    requested = [task for task in console.call(replies.TASKS, {"all": True}) if task.get("side") != "worked"]
    newest = min(requested, key=lambda task: applied and not task.get("applied_in"), default=None)
    if newest is None:
        raise Usage("there is no task yet", hint="start one: hivemesh run MACHINE -- CMD")
    from node.cli.shared.tasks.task_report import first_line, what

    console.note(
        f"task {shown(newest['task'])[:12]} on {shown(newest['name'])}: {shown(first_line(what(newest)))}", quotes=True
    )
    return str(newest["task"])
