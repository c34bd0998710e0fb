"""``inbox --state result`` and ``inbox dismiss``: the results of tasks that wait to be applied."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.errors import Usage
from node.base import replies
from node.cli.commands.inbox.item_text import said_lines
from node.cli.console import Console, counted, shown, size
from node.cli.names.labels import labelled
from node.cli.shared.tasks.task_report import first_line
from node.cli.table import Column, machine, print_table, time_ago

_HEADS = (
    Column("TASK"),
    Column("SINCE", 2),
    Column("MACHINE", 3),
    Column("PROJECT", 0, 12),
    Column("FILES", 1),
    Column("WHAT", 0, 20),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``inbox dismiss``."""
    parser.add_argument("ids", metavar="TASK", nargs="*", default=[], help="id from `hivemesh inbox --state result`")
    parser.add_argument("--runs", action="store_true", help="the results of all runs; those of agents stay")
    parser.set_defaults(act=_dismiss)


def list_results(console: Console, *, with_copies: bool = True) -> list[dict[str, Any]]:
    """List all results that wait, the oldest first."""
    ready: Any = console.call("ready", {"all": True})
    if with_copies:
        return [row for row in ready if row["kind"] in ("result", "copy")]
    return [row for row in ready if row["kind"] == "result" and row["files_changed"] != 0]  # A script may apply each.


def print_results(console: Console, results: list[dict[str, Any]]) -> None:
    """Print results, one on each line."""
    rows = [
        (
            row["id"][:12],
            time_ago(row["since"]),
            machine(row),
            row["project"],
            row["files_changed"] or (f"{size(row['left_bytes'])}B output" if row.get("left_bytes") else None),
            first_line(row["title"]),
        )
        for row in labelled(console, results)
    ]
    # A pipe gets one line for each.
    below = [said_lines(row) for row in results if console.on_terminal]
    print_table(console, _HEADS, rows, empty="no results wait for you", below=below if any(below) else ())
    if rows:
        console.flush()
        console.note("hivemesh diff TASK, then hivemesh apply TASK or hivemesh inbox dismiss TASK")
        console.note("to dismiss those of all runs: hivemesh inbox dismiss --runs")


def _dismiss(arguments: argparse.Namespace, console: Console) -> int:
    if bool(arguments.ids) == arguments.runs:
        raise Usage("name the tasks, or add --runs", hint="list the results: hivemesh inbox --state result")
    results = list_results(console)
    if arguments.runs:
        ids = [row["id"] for row in results if row.get("is_run")]
        if ids:
            console.confirm_deletion(f"Dismiss {counted(len(ids), 'result')}? Each is then deleted with its task.")
    else:
        # All are looked up first, so that a mistyped id changes nothing.
        ids = list(dict.fromkeys(_waiting_id(console, named, results) for named in arguments.ids))
    for id_ in ids:
        console.call("inbox.dismiss", {"task": id_})
    return console.show_line({"dismissed": ids}, f"dismissed: {counted(len(ids), 'result')}")


def _waiting_id(console: Console, named: str, results: list[dict[str, Any]]) -> str:
    matching = [row for row in results if row["id"].startswith(named)]
    if named and [row["kind"] for row in matching] == ["copy"]:  # Its task may be on another machine.
        return str(matching[0]["id"])
    task = console.call(replies.TASK, {"task": named})
    if all(task["task"] not in (row["id"], *row.get("tasks", ())) for row in results):
        raise Usage(
            f"no result of task {shown(task['task'])[:12]} waits for you",
            hint="list the results: hivemesh inbox --state result",
        )
    return str(task["task"])
