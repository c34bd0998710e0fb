"""Shows the prompts of a delegated agent on the terminal that follows it, and sends the typed answers."""

from __future__ import annotations

import json
import os
import select
import sys
import termios
import time

from node.base import replies
from node.cli.client import NodeError
from node.cli.commands.inbox.answer import ANSWER_BYTES_MAX
from node.cli.commands.inbox.item_text import quoted_text
from node.cli.console import Console, columns_of, shown

SETTLE_S = 0.5
"""Time for which a prompt is on the screen before keys count, since earlier ones were meant for something else."""
_ALLOW = "Allow it? [y]es, [a]lways in this task, [n]o, or n REASON: "
_ANSWER = "Your answer: "


class PromptsInPlace:
    """The open prompts of one task; the oldest is on the screen."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._open: list[replies.InboxItem] = []
        self._shown: replies.InboxItem | None = None
        self._is_reading = False
        self._has_input = True

    @property
    def is_asking(self) -> bool:
        """True while a prompt waits on this terminal."""
        return bool(self._open) and self._has_input and _is_in_foreground()

    def add(self, item: replies.InboxItem) -> bool:
        """Take a prompt; returns False for one that cannot be answered here."""
        if not (item["complete"] and self._has_input and _is_in_foreground()):
            return False
        self._open.append(item)
        return True

    def remove(self, id_: object) -> None:
        """Drop a prompt that has its answer."""
        self._open = [item for item in self._open if item["id"] != id_]
        if self._shown is not None and self._shown["id"] == id_:
            self.close()

    def close(self) -> None:
        """Stop reading, so that the start of an answer does not reach the shell."""
        self.clear()
        if self._shown is not None:
            _drop_typed_keys()
        self._shown = None

    def clear(self) -> None:
        """Erase the input line before other output."""
        if self._is_reading:
            _write("\r\x1b[K")
            _drop_typed_keys()
            self._is_reading = False

    def wait(self, node: int) -> None:
        """Ask and answer until the connection to the node has something to read."""
        while self.is_asking:
            item = self._open[0]
            if item is not self._shown:
                self._show(item)
            if not self._is_reading:
                _write(_ANSWER if item["in_words"] else _ALLOW)
                self._is_reading = True
            if 0 not in select.select([0, node], [], [])[0] or not _is_in_foreground():
                return
            typed = os.read(0, ANSWER_BYTES_MAX)
            self._is_reading = False
            if typed:
                self._answer(item, typed.decode(errors="replace").strip())
            else:
                self._has_input = False
                _write("\n")
                self._console.note("the agent waits in hivemesh inbox")

    def _show(self, item: replies.InboxItem) -> None:
        self._shown = item
        self._console.warn(f"{shown(item['what'])}:")
        for line in quoted_text(readable(item), columns_of(sys.stderr)):
            self._console.warn(f"  {shown(line)}", quotes=True)
        time.sleep(SETTLE_S)
        _drop_typed_keys()

    def _answer(self, item: replies.InboxItem, typed: str) -> None:
        answer = read_answer(typed, in_words=item["in_words"])
        if answer is None:
            return
        try:
            self._console.call("inbox.answer", {"id": item["id"], "digest": item["digest"], **answer})
        except NodeError as error:
            hint = error.hint
            if error.reason == "needs_yes":
                hint = f'to send it anyway: hivemesh inbox answer {item["id"][:12]} "TEXT" --yes'
            self._console.warn(shown("; ".join(filter(None, (error.message.rstrip("."), hint)))))
        else:
            self.remove(item["id"])


def read_answer(typed: str, *, in_words: bool) -> dict[str, object] | None:
    """Convert a typed line to the arguments of an answer; None if it is none."""
    if in_words:
        return {"answer": typed} if typed else None
    if typed.lower() in ("y", "yes"):
        return {"answer": "allow"}
    if typed.lower() in ("a", "always"):
        return {"answer": "allow", "always": True}
    word, _, reason = typed.partition(" ")
    if word.lower().rstrip(",") in ("n", "no"):
        return {"answer": "deny", "reason": reason.strip()}
    return None


def readable(item: replies.InboxItem) -> replies.InboxItem:
    """Lay out a task's prompt in lines. Workers send it as one line: a command, a question, or a JSON object."""
    text = str(item["command"])
    try:
        # As pairs, so that a repeated name hides nothing.
        fields = json.loads(text, object_pairs_hook=tuple)
    except (ValueError, RecursionError):
        fields = None
    if fields and isinstance(fields, tuple):
        return {**item, "form": "text", "command": "\n".join(_field_lines(fields))}
    text = text.replace("\\u{a}", "\n").replace("\\u{9}", "\t")
    if item["in_words"]:
        return {**item, "form": "text", "command": text}
    # The event of every prompt has the kind "question", in place of the item's own.
    return {**item, "kind": "permission", "form": "command", "command": text}


def _field_lines(fields: tuple[tuple[object, object], ...]) -> list[str]:
    lines = []
    for name, value in fields:
        if isinstance(value, list):
            value = tuple(enumerate(value, 1))
        if isinstance(value, tuple):
            inner = _field_lines(value)
        elif isinstance(value, str):
            inner = value.split("\n")
        else:
            inner = [json.dumps(value)]
        if len(inner) == 1:
            lines.append(f"{shown(name)}: {inner[0]}")
        else:
            lines += [f"{shown(name)}:", *(f"  {line}" for line in inner)]
    return lines


def _is_in_foreground() -> bool:
    """Check that reading does not stop this process, as it would after Ctrl-Z and ``bg``."""
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # A terminal that does not control this process never stops it.
        return os.isatty(0)


def _drop_typed_keys() -> None:
    if _is_in_foreground():
        termios.tcflush(0, termios.TCIFLUSH)


def _write(text: str) -> None:
    sys.stderr.write(text)
    sys.stderr.flush()
