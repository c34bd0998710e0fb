"""``task list|show|cancel|retry``: list and control the tasks that this machine requested or runs."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from datetime import UTC, datetime

from mesh.base.errors import Usage
from node.base import replies
from node.base.operations.protocol import FINAL
from node.cli.commands.run.command import variables_of
from node.cli.console import Console, shown
from node.cli.lists import Listing, filters_of
from node.cli.names.any_name import with_any_name
from node.cli.names.labels import labelled
from node.cli.shared.tasks.several_ids import for_each_id
from node.cli.shared.tasks.task_id import add_task_id, task_id
from node.cli.shared.tasks.task_report import HEADS, STATES, cancel_code, cancel_text, details, row, state, what
from node.cli.shared.tasks.unclaimed import unclaimed_lines
from node.cli.table import machine, print_table

TASKS = Listing(
    "tasks",
    STATES,
    lambda task: (task["task"], task["name"], task.get("project"), what(task)),
    states_of=lambda task: (task["state"], *(word for word in STATES if word in state(task))),
    machines_of=lambda task: (task["node"], task["requester"] if task.get("side") == "worked" else None),
    hidden="tasks that ended more than a day ago, and the trials of jobs' test commands",
    has_labels=True,
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``task``."""
    inner = parser.add_subparsers(required=True)
    listing, show, cancel, retry = map(inner.add_parser, ("list", "show", "cancel", "retry"))
    TASKS.add_options(listing)
    listing.add_argument(
        "--terminals", action="store_true", help="include the terminals that this machine has or opened"
    )
    listing.add_argument("--unclaimed", action="store_true", help="instead, the work of machines that are gone")
    listing.set_defaults(act=_list)
    add_task_id(show, "id of the task, or the start of the id")
    show.set_defaults(act=_task)
    for one, act in ((cancel, _cancel), (retry, _retry)):
        one.add_argument("ids", metavar="ID", nargs="+", help="id of a task, or the start of the id")
        one.set_defaults(act=act)
    retry.add_argument("-d", "--detach", action="store_true", help="print the id and return; this is the default")


def _list(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.unclaimed:
        if arguments.watch or filters_of(arguments):
            raise Usage("--unclaimed takes no filter, and no --watch")
        found = console.call(replies.TASK_LIST_UNCLAIMED, timeout_s=None)
        return console.show_line(found, "\n".join(unclaimed_lines(found)) or "no work is unclaimed")
    args = {"all": arguments.all} | ({"terminals": True} if arguments.terminals else {})
    is_table = not console.as_json and (console.on_terminal or not arguments.watch)
    if is_table and not (arguments.all or filters_of(arguments)):
        args["fold"] = True
    if is_table and arguments.all and console.on_terminal:
        args["with_left"] = True
    hides_trials = console.on_terminal and not arguments.all

    def fetch() -> tuple[list[replies.Task], Sequence[str]]:
        tasks = console.call(replies.TASKS, args)
        return [task for task in tasks if not (hides_trials and _is_ended_trial(task))], ()

    return TASKS.show(console, arguments, fetch, _print_tasks)


def _is_ended_trial(task: replies.Task) -> bool:
    """Return True for a finished task that only tried a test command for a repository's profile."""
    return (task.get("job") or "").startswith("profile-") and task["state"] in FINAL


def _print_tasks(console: Console, found: list[replies.Task]) -> None:
    now = datetime.now(UTC)
    print_table(
        console,
        HEADS,
        [row(task, now, machine(task)) for task in found],
        empty="no tasks yet; start one: hivemesh run MACHINE -- CMD",
    )


def _task(arguments: argparse.Namespace, console: Console) -> int:
    named = task_id(arguments, console)
    args = {"ignored": "all" if console.verbose else "folded"}
    found = with_any_name(console, "task show", named, lambda id_: console.call(replies.TASK, args | {"task": id_}))
    if console.as_json:
        console.json(found)
        return 0
    waiting = console.call(replies.INBOX, {"covered": True}) if found.get("asks") else []
    asked = next((item for item in waiting if item["id"] == found["asks"]), None)
    (found,) = labelled(console, [found])
    for head, line in details(found, datetime.now(UTC), machine(found), asked, _approval(console, found)):
        # The task's command is printed unchanged; only these lines contain a command for the user.
        text = console.advice(line) if head in ("output", "answer it", "approval") else shown(line)
        if head == "approval":
            console.text(f"{head:<11}  {text}", indent=13)
        else:
            console.line(f"{head:<11}  {text}".rstrip())
    return 0


def _approval(console: Console, task: replies.Task) -> str:
    """Say who must approve a task, and where; empty if it waits for no approval."""
    if task["state"] != "asking":
        return ""
    if task.get("side") == "worked":
        return shown(f"by you: hivemesh allow {task['task'][:12]}")
    machines = console.call(replies.PEERS)
    owner = next((one["owner"] for one in machines if one["node"] == task["node"] and not one["mine"]), None)
    who, where = (owner, "another of their machines") if owner else ("you", "a third machine of yours")
    return shown(f"by {who}, on {task['name']} or {where}; type there: hivemesh inbox")


def _cancel(arguments: argparse.Namespace, console: Console) -> int:
    def cancel(id_: str) -> replies.Task | replies.KilledTerminal:
        return console.call(replies.CANCEL, {"task": id_})

    def cancel_named(named: str) -> int:
        found = with_any_name(console, "task cancel", named, cancel)
        console.show(found, _print_cancelled)
        return cancel_code(found)

    return for_each_id(console, arguments.ids, cancel_named)


def _print_cancelled(console: Console, found: replies.Task | replies.KilledTerminal) -> None:
    task = found["task"][:12] if console.on_terminal else found["task"]
    if found.get("run_cancelled"):
        waits = "" if found.get("cancel_confirmed") else "; a machine has not confirmed it yet"
        console.line(f"the run of {shown(task)} is being cancelled, with all its parts{waits}")
    else:
        console.line(shown(f"{task} {cancel_text(found)}"))


def _retry(arguments: argparse.Namespace, console: Console) -> int:
    def retry(id_: str) -> replies.Task:
        return console.call(replies.TASK_RETRY, {"task": id_} | variables_of(id_, console))

    def retry_named(named: str) -> int:
        return console.show(with_any_name(console, "task retry", named, retry), _print_retried)

    return for_each_id(console, arguments.ids, retry_named)


def _print_retried(console: Console, found: replies.Task) -> None:
    console.line(shown(found["task"]))
    console.note(
        f"attempt {shown(found['attempt'])} on {shown(found['name'])}; follow it: "
        f"hivemesh logs {shown(str(found['task'])[:12])} -f"
    )
