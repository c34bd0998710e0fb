"""The text of an inbox item with its numbered choices, as the inspector and the inbox draw it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from node.base import replies
from node.base.agents.registry import title_of
from node.cli.commands.inbox.item_text import hanging, text_lines
from node.cli.tui.lines import diff_style
from node.inbox.items.call_text import PLAN_TOOL
from node.inbox.items.title import item_title, item_tool

_WITH_OWN_KEY = ("allow", "deny", "answer")


class Marked(NamedTuple):
    """A line that is not escaped yet; ``mark`` stands before its first row, and ``hang`` before the further ones."""

    mark: str
    hang: str
    text: str
    style: str = ""


def asker(item: replies.InboxItem) -> str:
    """Say who asks and where, as far as the title does not."""
    title = item_title(item)
    if item.get("task") and not item.get("agent") and title != item["what"]:
        return str(item["what"])  # It names the requester, and has the gate's reason.
    agent = title_of(item.get("agent") or "")
    subagent = item.get("subagent") and f'(sub-agent "{item["subagent"]}")'
    folder = item.get("cwd") and f"in {item['cwd']}"
    return " ".join(part for part in (agent, subagent, folder) if part and part not in title)


def further_actions(item: replies.InboxItem) -> list[replies.ItemAction]:
    """List the actions of an item that have no key of their own, whatever they are."""
    return [action for action in item["actions"] if action["do"] not in _WITH_OWN_KEY]


def numbered_actions(item: replies.InboxItem) -> dict[int, replies.ItemAction]:
    """Number the further actions that can be done, after the choices. Those of a dangerous call are not suggested."""
    if item.get("dangerous"):
        return {}
    first = 1 + max((len(question["choices"]) for question in item["asked"]), default=0)
    return dict(enumerate((action for action in further_actions(item) if not action["refused"]), first))


def _is_prose(item: replies.InboxItem) -> bool:
    if item.get("mode") == "screen":  # The picture of a dialog can hold a command.
        return False
    if item["kind"] in ("permission", "task"):
        return bool(item.get("modes")) or item_tool(item) == PLAN_TOOL
    return bool(item["kind"] == "question" or item.get("form") == "text")


def mark_style(mark: str) -> str:
    """Return the style of a mark: a number is a key, and any other only tells the rows apart."""
    return "bold cyan" if mark.startswith("[") else "dim"


def marked_lines(item: replies.InboxItem) -> Iterator[Marked]:
    """Yield the text of an item.

    None of the text begins at the left edge, so it cannot pass for a choice or for the screen's own words. A command or
    a diff also has a mark on each row, which tells a new line from a wrapped one.
    """
    is_prose = _is_prose(item)
    for mark, text in text_lines(item):
        number = mark.partition("|")[0]
        if not is_prose and not number.startswith(("[", " ")):
            yield Marked(mark, hanging(mark), text, diff_style(text) if item.get("form") == "diff" else "")
        elif number:
            yield Marked(number, " " * len(number), text, "dim" if number.isspace() else "")
        else:
            yield Marked("  ", "  ", text)


def action_lines(item: replies.InboxItem) -> list[Marked]:
    """Format the numbered actions, which stand last."""
    return [Marked(f"[{at}] ", "    ", action["label"]) for at, action in numbered_actions(item).items()]
