"""``inbox``: lists what waits for the user on all machines."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from mesh.base.errors import Usage
from node.base import replies
from node.cli.client import NodeError
from node.cli.commands.inbox.item_text import has_choices, item_notes, quoted_text, ready_words, said_lines
from node.cli.commands.inbox.results import list_results, print_results
from node.cli.commands.rule.suggest import mention_new
from node.cli.console import Console, counted, shown, size
from node.cli.lists import Listing, fields, filters_of
from node.cli.names.labels import labelled
from node.cli.shared.tasks.task_report import answer_command
from node.cli.table import machine, print_table, time_ago
from node.cli.unheard import empty_note
from node.cli.watch import watch

LISTED_BYTES_MAX = 4096
"""Bytes of an item that the table shows in full; of a longer one it shows the start, and ``inbox show`` all."""
ALL_BYTES = 1 << 31
ITEMS = Listing(
    "inbox",
    ("permission", "question", "gate", "task", "proposal", "problem", "result"),
    fields("id", "name", "project", "what", "command", "why", "title"),
    states_of=fields("kind"),
    without=("state",),
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``inbox``."""
    ITEMS.add_options(parser)
    about = "only those of this kind, such as permission, question, task or result"
    parser.add_argument("--state", metavar="KIND", type=str.lower, choices=ITEMS.states, help=about)
    parser.set_defaults(act=_inbox, id=None)


def declare_show(parser: argparse.ArgumentParser) -> None:
    """Declare ``inbox show``."""
    parser.add_argument("id", metavar="ID", help="show this item in full")
    parser.add_argument("--watch", action="store_true", help="keep running and show changes")
    parser.set_defaults(act=_inbox, state=None, limit=None)


def _inbox(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.state == "result":
        if arguments.watch:
            raise Usage("--state result does not go with --watch", hint="for one result: hivemesh diff TASK")
        results = list_results(console, with_copies=console.on_terminal)
        return console.show(ITEMS.select(console, arguments, results), print_results)
    everything = arguments.id or console.as_json or (arguments.watch and not console.on_terminal)
    args = {"whole_bytes": ALL_BYTES if everything else LISTED_BYTES_MAX, "id": arguments.id and arguments.id.lower()}
    # The node takes an item that it has sent in full as seen, which one that is left out here is not.
    unseen = {"unseen": True} if filters_of(arguments) or arguments.limit else {}

    def select(rows: list[replies.InboxItem]) -> list[replies.InboxItem]:
        if not unseen:
            return rows
        kept = ITEMS.select(console, arguments, rows)
        return [seen for row in kept for seen in console.call(replies.INBOX, args | {"id": row["id"]})]

    if arguments.watch:
        return watch(
            console, replies.INBOX, args | unseen, select, lambda _, rows: _print_inbox(console, rows, arguments)
        )
    found = console.call(replies.INBOX, args | unseen)
    if arguments.id and not found:
        raise Usage(f"no inbox item has the id {arguments.id[:40]!r}", hint="list the items: hivemesh inbox")
    return console.show(select(found), _print_listing, arguments)


def _print_listing(console: Console, found: list[replies.InboxItem], arguments: argparse.Namespace) -> None:
    _print_inbox(console, found, arguments)
    if not arguments.id and not console.quiet:
        console.flush()
        _print_hooks(console)
        mention_new(console)


def _print_inbox(console: Console, found: list[replies.InboxItem], arguments: argparse.Namespace) -> None:
    empty = "no such items" if filters_of(arguments) else "nothing waits for you"
    now = datetime.now(UTC)
    found = sorted(found, key=lambda row: not row["actionable"])
    is_whole = not (arguments.id or arguments.limit or filters_of(arguments))
    ready, asking = _finished(console) if is_whole else ([], 0)
    # The output of a detached run was named nowhere yet, so it gets a row.
    counted_runs = [row for row in ready if row.get("is_run") and not row.get("left_bytes")]
    runs = len(counted_runs)
    ready = [row for row in ready if row not in counted_runs and (console.on_terminal or row["kind"] != "copy")]
    if runs or asking:
        empty = "no prompts wait for you"
    rows = [
        (str(row["id"])[:12], row["kind"], machine(row), time_ago(row["since"]))
        for row in labelled(console, (*found, *ready))
    ]
    below = [item_lines(console, row, now) for row in found] + [_ready_lines(console, row) for row in ready]
    print_table(
        console,
        ("ID", "KIND", "MACHINE", "SINCE"),
        rows,
        empty="" if rows else empty_note(console, "prompts", empty),
        below=below,
    )
    if asking:
        console.text(console.advice(f"{counted(asking, 'session')} asked you a question: hivemesh fleet report"))
    if runs:
        console.text(
            console.advice(f"{counted(runs, 'run')} left changes; to list them: hivemesh inbox --state result")
        )


def _finished(console: Console) -> tuple[Any, int]:
    """List the finished work that waits, and count the sessions that asked a question; an agent gets none."""
    try:
        ready = console.call("ready", {"all": True})
        return ready, sum(bool(row.get("has_question")) for row in console.call(replies.FLEET, {"own": True}))
    except NodeError:
        return [], 0


def _ready_lines(console: Console, row: Mapping[str, Any]) -> list[str]:
    short = row["id"][:12]
    take = f"hivemesh job accept {short}" if row["kind"] == "job" else f"hivemesh apply {short}"
    if row.get("open_prs"):
        take = f"hivemesh job pr list {short}"
    title = quoted_text({"command": row["title"].partition("\n")[0], "form": "text", "complete": True}, console.columns)
    if row.get("plan_only"):
        return [ready_words(row), *title, console.advice(f"hivemesh show {short}, then {take}")]
    if row.get("left_bytes"):
        words = f"a detached run left {size(row['left_bytes'])}B of output"
        return [words, *title, console.advice(f"hivemesh show {short}, or hivemesh inbox dismiss {short}")]
    return [ready_words(row), *title, *said_lines(row), console.advice(f"hivemesh diff {short}, then {take}")]


def _print_hooks(console: Console) -> None:
    """Name the machines whose prompts cannot be answered from the inbox."""
    machines: Any = console.call("inbox.hooks")
    without, unknown = ([shown(one["label"]) for one in machines if one["hooks"] is state] for state in (False, None))
    if len(machines) == 1 and without:
        console.note(
            "this machine has no hooks, so prompts can be answered only in their sessions; to add them: hivemesh init"
        )
    elif without or unknown:
        reached = len(machines) - len(unknown)
        parts = [f"{reached - len(without)} of {reached} machines have hooks"] * bool(without)
        parts += [f"not reached: {', '.join(unknown)}"] * bool(unknown)
        parts += [f"none on {', '.join(without)}; to add them, type there: hivemesh init"] * bool(without)
        console.note("; ".join(parts))


def item_lines(console: Console, row: replies.InboxItem, now: datetime) -> list[str]:
    """Return the lines below an inbox item: its description, the command or question, and how to answer."""
    lines = [str(row["what"]), *quoted_text(row, console.columns), *item_notes(row, now)]
    if row.get("can_answer") is False and not row.get("how"):
        return [*lines, why_not_answerable(row)]
    if has_choices(row) and row["can_answer"] and row["mode"] not in ("decision", "screen"):
        numbers = " ".join("NUMBER" if one["choices"] else '"TEXT"' for one in row["asked"])
        lines.append(console.advice(f"to choose: hivemesh inbox answer {row['id'][:12]} --pick {numbers}"))
    for action in row.get("actions", ()):
        if action["do"] == "also" and not action["refused"]:
            command = f"hivemesh allow {row['id'][:12]} --also {action['send']['also']}"
            lines.append(console.advice(f"{action['label']}: {command}"))
    return [*lines, console.advice(row.get("how") or answer_command(row))]


def why_not_answerable(row: replies.InboxItem) -> str:
    """Return why an item cannot be answered from here."""
    return str(row.get("how") or row["actions"][0]["refused"])
