"""``tasks``, ``task``, ``cancel`` and ``retry``: list and control the tasks that this machine requested or runs."""

from __future__ import annotations

import argparse
from datetime import UTC, datetime
from typing import Any

from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.table import machine, print_table
from node.cli.tasks.follow import FINAL
from node.cli.tasks.run import variables_of
from node.cli.tasks.task_id import add_task_id, task_id
from node.cli.tasks.task_report import HEADS, details, row


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    if name == "tasks":
        parser.add_argument("--all", action="store_true", help="include tasks that ended more than a day ago")
        parser.add_argument(
            "--terminals", action="store_true", help="include the terminals that this machine has or opened"
        )
        parser.set_defaults(act=_tasks)
        return
    if name == "task":
        add_task_id(parser, "id of the task, or the start of the id")
    else:
        parser.add_argument("id", metavar="ID", help="id of the task, or the start of the id")
    parser.set_defaults(act={"task": _task, "cancel": _cancel, "retry": _retry}[name])


def _tasks(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(
        console.home, "tasks", {"all": arguments.all} | ({"terminals": True} if arguments.terminals else {})
    )
    return console.show(found, _print_tasks)


def _print_tasks(console: Console, found: Any) -> None:
    now = datetime.now(UTC)
    print_table(
        console,
        HEADS,
        [row(task, now, machine(task)) for task in found],
        empty="no tasks yet; start one: hivemesh run MACHINE -- CMD",
    )


def _task(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "task", {"task": task_id(arguments, console)})
    if console.as_json:
        console.json(found)
        return 0
    waiting: Any = call(console.home, "inbox") if found.get("asks") else []
    asked = next((item for item in waiting if item["id"] == found["asks"]), None)
    for head, line in details(found, datetime.now(UTC), machine(found), asked):
        # The task's command is printed unchanged; only these lines contain a command for the user.
        console.line(f"{head:<11}  {console.advice(line) if head in ('output', 'answer it') else shown(line)}".rstrip())
    return 0


def _cancel(arguments: argparse.Namespace, console: Console) -> int:
    return console.show(call(console.home, "cancel", {"task": arguments.id}), _print_cancelled)


def _print_cancelled(console: Console, found: Any) -> None:
    over = found["state"] in FINAL
    console.line(
        f"{shown(found['task'])} "
        + (f"is {shown(found['state'])}" if over else "will be cancelled as soon as its machine gets the request")
    )


def _retry(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "retry", {"task": arguments.id} | variables_of(arguments.id, console))
    return console.show(found, _print_retried)


def _print_retried(console: Console, found: Any) -> None:
    console.line(shown(found["task"]))
    console.note(
        f"attempt {shown(found['attempt'])} on {shown(found['name'])}; follow it: "
        f"hivemesh logs {shown(str(found['task'])[:12])} -f"
    )
