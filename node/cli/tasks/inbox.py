"""``inbox``, ``answer``, ``allow`` and ``deny``: list what waits for the user on all machines, and answer it."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import call
from node.cli.console import Console, age, shown
from node.cli.table import machine, print_table
from node.cli.tasks.task_report import answer_command
from node.cli.watch import watch

ANSWER_BYTES_MAX = 4096
"""Bytes of an answer; a longer one is a usage error."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    if name == "inbox":
        parser.add_argument("--watch", action="store_true", help="keep running and show changes")
        parser.set_defaults(act=_inbox)
        return
    parser.add_argument("id", metavar="ID", help="id from `hivemesh inbox`, or the start of the id")
    if name == "answer":
        parser.add_argument("answer", metavar="allow|deny|TEXT", help="the answer; a text answers a question, with one line for each question")
    parser.add_argument("--always", action="store_true", help="decide the same request in future too: by a policy line, or for an agent until its task ends")
    if name != "allow":
        parser.add_argument("--reason", metavar="TEXT", help="why it is denied; shown to the requester")
    parser.set_defaults(act=_answer, **({} if name == "answer" else {"answer": name}))


def _inbox(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.watch:
        return watch(console, "inbox", {}, _print_inbox)
    found: Any = call(console.home, "inbox")
    if console.as_json:
        console.json(found)
    else:
        _print_inbox(console, found)
    return 0


def _print_inbox(console: Console, found: list[dict[str, Any]]) -> None:
    now = datetime.now(UTC)
    rows = [(str(row["id"])[:12], row["kind"], machine(row), age((now - datetime.fromisoformat(row["since"])).total_seconds())) for row in found]
    empty = "no task waits for you; for sessions that do: hivemesh fleet --status needs_you"
    print_table(console, ("ID", "KIND", "MACHINE", "SINCE"), rows, empty=empty, below=[_asked(console, row) for row in found])


def _asked(console: Console, row: Mapping[str, Any]) -> list[str]:
    """Return the lines below an inbox item: its description, the command or question, and how to answer."""
    lines = [str(row["what"])]
    if row["command"]:
        lines.append(str(row["command"]) if row["kind"] == "question" else f"$ {row['command']}")
    if row.get("can_answer") is False:
        lines.append(f"answer on {row['name']} or on another machine; this one requested the task")
    else:
        lines.append(console.advice(answer_command(row)))
    return lines


def _answer(arguments: argparse.Namespace, console: Console) -> int:
    text = arguments.answer
    if not text or len(text.encode(errors="surrogatepass")) > ANSWER_BYTES_MAX:
        raise Usage(f"an answer must have 1 to {ANSWER_BYTES_MAX} bytes", hint=f"hivemesh answer {shown(arguments.id)} allow")
    waiting: Any = call(console.home, "inbox")
    items = [item for item in waiting if str(item["id"]).startswith(arguments.id)] if arguments.id else []
    if not items:
        # No request has this digest, so the node allows nothing, but tells who has answered an item that it listed before.
        call(console.home, "answer", {"answer": text, "id": arguments.id, "digest": "0" * 64})
        raise Usage(f"no inbox item has the id {arguments.id[:40]!r}", hint="list the items: hivemesh inbox")
    if len(items) > 1:
        raise Usage(f"{len(items)} inbox items have an id that starts with {arguments.id[:40]!r}", hint="give more of the id; list the items: hivemesh inbox")
    # The digest binds the answer to the shown content: if the item has changed since, the node refuses the answer.
    item = items[0]
    more = {"always": arguments.always, "reason": getattr(arguments, "reason", None)}
    args = {"id": item["id"], "answer": text, "digest": item["digest"]} | {name: value for name, value in more.items() if value}
    found: Any = call(console.home, "answer", args)
    if console.as_json:
        console.json(found)
        return 0
    word = {"allow": "allowed", "deny": "denied"}.get(text, f'answered "{shown(text)}"')
    where = "" if item["kind"] == "task" else f" on {shown(item['name'])}"
    console.note(f"{word}: {shown(item['what'])}{where}" + (f": {shown(item['command'])}" if item["command"] else ""), quotes=True)
    console.line(f"answered {shown(item['id'])}")
    if found.get("line"):
        console.note(f"from now on this policy line decides such requests there: {shown(found['line'])}", quotes=True)
    elif arguments.always:
        console.note("the same request gets this answer until the task ends")
    return 0
