"""The part of ``lesson distill`` that has a model read a project's messages, through the inbox's items."""

from __future__ import annotations

import sys
from typing import Any

from node.base import replies
from node.base.projects.work_tree import working_folder
from node.cli.client import NodeError
from node.cli.commands.inbox.command import ALL_BYTES
from node.cli.commands.inbox.item_text import quoted_text
from node.cli.console import Console, columns_of, counted, shown
from node.inbox.items.ticks import ALL, takes_ticks


def read_messages(console: Console) -> None:
    """Ask for the consent if it is missing, wait for the model, and ask which proposals hold."""
    args = {"cwd": working_folder() or "/"}
    found = console.call(replies.LESSON_DISTILL_MESSAGES, args, timeout_s=None)
    if found["project"] is None:
        console.note("no session of Claude Code or Codex has messages that you typed here")
        return
    offer = _show(console, found["offer"])
    if offer is not None:
        options = offer["options"] or []
        if len(options) > 2:
            word = console.ask_word("Let it read them? [y/N, a for also excerpts]", "also")
        else:
            word = console.ask_word("Let it read them? [y/N]")
        note = _answer(console, offer, next(option for option in options if option.startswith(word)))
        console.note(note if word == "no" else "the model reads; that can take a few minutes")
    found = console.call(replies.LESSON_DISTILL_MESSAGES, args | {"read": True}, timeout_s=None)
    for row in found["read"]:
        console.note(shown(_read_words(row)))
    if offer is None and not found["read"]:
        console.note(f"no agent here has a login that may read the sessions of {shown(found['project'] or '')}")
    proposals = _show(console, found["proposals"])
    if proposals is not None and takes_ticks(proposals):
        _choose(console, proposals)
    elif proposals is not None:
        console.note(shown(proposals["how"] or ""))


def _read_words(row: replies.MessagesRead) -> str:
    if row["trouble"] or not row["next_run"]:
        return f"{row['project']}: {row['trouble'] or 'no messages to read'}"
    left_out = f", without {counted(row['sessions_left_out'], 'older session')}" * bool(row["sessions_left_out"])
    again = f"new ones are read from {row['next_run'][:10]} on, or when you run this again"
    return f"{row['project']}: {row['agent']} has read {counted(row['messages'], 'message')}{left_out}; {again}"


def _show(console: Console, item_id: str | None) -> replies.InboxItem | None:
    """Print an item whole; None if it has been answered elsewhere."""
    rows = console.call(replies.INBOX, {"id": item_id, "whole_bytes": ALL_BYTES}) if item_id else []
    if not rows:
        return None
    item = rows[0]
    lines = quoted_text(item, columns_of(sys.stderr)) if takes_ticks(item) else item["command"].split("\n")
    for line in (item["what"], *lines):
        console.warn(shown(line), quotes=takes_ticks(item))
    return item


def _choose(console: Console, item: replies.InboxItem) -> None:
    lines = []
    question = 'Accept which? Numbers, a for all, "2: NEW TEXT" to reword, Enter for later:'
    while answer := console.read_answer(question).strip():
        lines.append(ALL if answer.lower() == "a" else answer)
        if ":" not in answer:
            break
        question = "Which others?"
    if not lines:
        console.note("they wait in hivemesh inbox")
        return
    try:
        console.note(_answer(console, item, "\n".join(lines)))
    except NodeError as refused:
        if refused.reason != "answers":
            raise
        console.warn(shown(refused.message))
        _choose(console, item)


def _answer(console: Console, item: replies.InboxItem, answer: str) -> str:
    found: Any = console.call("inbox.answer", {"id": item["id"], "digest": item["digest"], "answer": answer})
    return shown(found["note"] or "")
