"""``inbox answer``: answers an item of any machine. ``allow`` and ``deny`` are its short forms."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from mesh.base.errors import AMBIGUOUS, NOT_FOUND, Refused, Usage
from mesh.base.ids import find_by_id
from node.base import replies
from node.base.agents.parts.prompts import LASTING_NAMES
from node.cli.client import NodeError
from node.cli.commands.inbox.command import ALL_BYTES, why_not_answerable
from node.cli.commands.inbox.item_text import item_notes, quoted_text
from node.cli.console import Console, columns_of, counted, shown
from node.cli.names.resolve import misfit, resolve
from node.cli.names.targets import Target
from node.cli.parser import ArgumentParser
from node.cli.shared.tasks.task_report import answer_command
from node.inbox.items.offers import action_of, answer_arguments
from node.inbox.items.ticks import takes_ticks

ANSWER_BYTES_MAX = 4096
"""Bytes of an answer; a longer one is a usage error."""
ITEMS_NAMED_MAX = 5


def register(parser: ArgumentParser) -> None:
    """Declare the arguments of these commands."""
    name = parser.prog.split()[-1]
    parser.add_argument("id", metavar="NAME", help="id from `hivemesh inbox`, or the session, task or job that asks")
    parser.needs = "the id of a request"
    parser.if_missing = "to see what is waiting, and how to answer it: hivemesh inbox"
    if name == "answer":
        parser.needs += ", and your answer"
        parser.add_argument("answer", metavar="allow|deny|TEXT", help="the answer; a text answers a question")
        parser.add_argument(
            "more", metavar="TEXT", nargs="*", default=[], help="the answers to the item's further questions"
        )
        parser.add_argument(
            "--pick", action="store_true", help="numbers such as 2 or 1,3 always mean choices, and never your own words"
        )
    parser.add_argument(
        "--always",
        action="store_true",
        help="decide the same request in future too: by a rule or a policy line, which is shown",
    )
    if name != "deny":
        parser.add_argument(
            "--mode",
            choices=("manual", "accept-edits", "auto"),
            help="for a plan: the mode in which the session continues (default: manual)",
        )
        parser.add_argument(
            "--also", choices=LASTING_NAMES, help="also take a lasting choice of the agent, which the inbox lists"
        )
    if name != "allow":
        parser.add_argument("--reason", metavar="TEXT", help="why it is denied; shown to the agent or the requester")
    parser.set_defaults(act=_answer, **({} if name == "answer" else {"answer": name}))


def _picked(item: replies.InboxItem, texts: list[str]) -> dict[str, Any]:
    """Build the arguments for answers of which the numbers are choices."""
    action = action_of(item, "answer")
    if action is None:
        raise Usage("that item has no choices", hint=item.get("how") or answer_command(item))
    if action["refused"] or not item["asked"]:
        raise Refused("that item cannot be answered yet", hint=why_not_answerable(item))
    if len(texts) != len(item["asked"]):
        raise Usage(f"that item takes {counted(len(item['asked']), 'answer')}, not {len(texts)}")
    choices, words = [], []
    for question, text in zip(item["asked"], texts, strict=True):
        is_choice = question["choices"] and re.fullmatch("[0-9, ]+", text)
        choices.append(",".join(re.findall("[0-9]+", text)) if is_choice else "")
        words.append("" if is_choice else text)
    return answer_arguments(item, action, {"choices": choices, "words": words})


def _answer(arguments: argparse.Namespace, console: Console) -> int:
    texts = [arguments.answer, *getattr(arguments, "more", ())]
    text = "\n".join(texts)
    if not all(texts) or len(text.encode(errors="surrogatepass")) > ANSWER_BYTES_MAX:
        raise Usage(
            f"an answer must have 1 to {ANSWER_BYTES_MAX} bytes",
            hint=f"hivemesh inbox answer {shown(arguments.id)} allow",
        )
    item = _find(console, arguments.id, text)
    wanted = item.get("questions") or len(item.get("asked", ())) or 1
    if len(texts) not in (1, wanted) and not takes_ticks(item):
        raise Usage(
            f"that item takes {counted(wanted, 'answer')}, not {len(texts)}",
            hint="put an answer of several words in quotes",
        )
    # The digest binds the answer to the shown content: if the item has changed since, the node refuses the answer.
    more = {
        "always": arguments.always,
        "reason": getattr(arguments, "reason", None),
        "mode": getattr(arguments, "mode", None),
        "also": getattr(arguments, "also", None),
    }
    args = {"id": item["id"], "answer": text, "digest": item["digest"]} | {
        name: value for name, value in more.items() if value
    }
    if getattr(arguments, "pick", False):
        args |= _picked(item, texts)
        text = args["answer"]
    try:
        found: Any = console.call("inbox.answer", args)
    except NodeError as refused:
        if refused.reason != "needs_yes":
            raise
        if not console.ask(f"{shown(refused.message)} Send it?"):
            console.note("not answered")
            return 5
        found, texts = console.call("inbox.answer", args | {"secret": True}), []
    if console.as_json:
        console.json(found)
        return 0
    word = {"allow": "allowed", "deny": "denied"}.get(
        text, " ".join(["answered", *(f'"{shown(one)}"' for one in texts)])
    )
    _print_answered(console, word, item, found)
    if arguments.always and not found.get("line") and not item.get("mode"):
        console.note("the same request gets this answer until the task ends")
    return 0


def _find(console: Console, named: str, answer: str) -> replies.InboxItem:
    """Find the item to answer by the start of its id, or by the name of what asks."""
    waiting = console.call(replies.INBOX, {"covered": True})
    start = named.lower()
    items = find_by_id("inbox items", start, waiting, lambda item: str(item["id"]))
    # Another machine can choose an item's id, and must not get the answer that is meant for a session of that name.
    if (not items or _is_address(console, start)) and (target := resolve(console, named)):
        return _confirm_item(console, target, waiting, answer)
    if not items:
        # No request has this digest, so the node allows nothing, but tells what became of an item that it saw before.
        console.call("inbox.answer", {"answer": "deny", "id": start, "digest": "0" * 64})
        raise Usage(f"no inbox item has the id {start[:40]!r}", reason=NOT_FOUND, hint="list the items: hivemesh inbox")
    if len(items) > 1:
        raise Usage(
            f"{len(items)} inbox items have the id {start[:40]!r}",
            reason=AMBIGUOUS,
            hint="list the items: hivemesh inbox",
        )
    return items[0]


def _is_address(console: Console, typed: str) -> bool:
    """Return True if a person typed what ``fleet`` shows in its column SESSION."""
    from node.cli.shared.sessions.fleet_table import addresses

    if not console.asks_person():
        return False
    try:
        rows = console.call(replies.FLEET, {"own": True, "without_git": True})
    except NodeError:
        return False
    return typed in map(str.lower, addresses(rows))


def _confirm_item(console: Console, target: Target, waiting: list[replies.InboxItem], answer: str) -> replies.InboxItem:
    """Return the one open item of a thing. For any answer but a denial it is shown first, and a person must agree.

    Raises:
        Usage: The thing has no item or several.
        Refused: Nobody has seen the item, or the person did not agree.
    """
    if target.step:
        raise misfit(target, "is answered by the id of its item", f"hivemesh show {target.id[:12]}")
    items = [item for item in waiting if _is_asked_by(item, target)]
    if not items:
        raise misfit(target, "asks for nothing at the moment", f"hivemesh show {target.short_name}")
    if len(items) > 1:
        ids = ", ".join(item["id"][:12] for item in items[:ITEMS_NAMED_MAX])
        raise misfit(target, f"has {len(items)} open items: {ids}", "answer each by its id; see hivemesh inbox")
    item = items[0]
    if answer == "deny":
        return item
    if item.get("can_answer") is False:
        way = f"; or enter it: hivemesh open {target.short_name}" if target.kind == "terminal" else ""
        raise Refused(f"{target.label} waits, but cannot be answered from here", hint=why_not_answerable(item) + way)
    if not console.asks_person():
        raise Refused(
            f"{target.label} waits with the item {item['id'][:12]}, which you must see before you allow it by name",
            reason="needs_yes",
            hint=f"read it with `hivemesh show {item['id'][:12]}`, and answer it by that id",
        )
    # Only now, and only this one: the node takes an item that it has sent in full as seen.
    whole = console.call(replies.INBOX, {"id": item["id"], "whole_bytes": ALL_BYTES})
    item, now = next(iter(whole), item), datetime.now(UTC)
    for line in (f"{item['name']}: {item['what']}", *quoted_text(item, columns_of(sys.stderr)), *item_notes(item, now)):
        console.warn(shown(line), quotes=True)
    console.confirm(
        "Allow it?" if answer == "allow" else "Send your answer?", "nothing was answered", reason="needs_yes"
    )
    return item


def _is_asked_by(item: replies.InboxItem, target: Target) -> bool:
    if target.kind == "job":
        return item["id"] in target.facts.get("inbox", ())
    return target.id in (item["id"], item.get("task")) or (
        # A question by mail stays open while the agent goes on, so a yes for the session does not mean it.
        target.session is not None and item.get("session") == target.session and item.get("mode") != "decision"
    )


def _print_answered(console: Console, word: str, item: replies.InboxItem, found: Mapping[str, Any]) -> None:
    where = "" if item["kind"] == "task" else f" on {shown(item['name'])}"
    first, *further = str(item["command"] or "").split("\n")
    subject = f": {shown(first)}{' ...' * bool(further)}" if first and item.get("mode") != "decision" else ""
    console.note(
        f"{'dismissed' if item.get('mode') == 'problem' else word}: {shown(item['what'])}{where}{subject}", quotes=True
    )
    if not console.on_terminal or console.quiet:  # For scripts; a person has just read the note.
        console.line(f"answered {shown(item['id'])}")
    if found.get("line"):
        effect = "this rule decides that call" if item.get("mode") else "this policy line decides such requests there"
        console.note(f"from now on {effect}: {shown(found['line'])}", quotes=True)
    if found.get("note"):
        console.note(shown(found["note"]))
