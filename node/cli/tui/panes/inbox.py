"""Main pane with the inbox of all machines. An answer carries the digest of the item as it was drawn.

A key answers only an item that the user can have read: one that has stood for SETTLE_S without an answering key, so
that a held key answers nothing. An item that came under the cursor or changed by itself refuses the first key in any
case. A yes also needs the item's last line to have been on the screen.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any, ClassVar

from textual import events

from mesh.base.errors import OurFault
from node.base.messages.inbox import EDIT
from node.base.operations.unheard import away_names, unheard_note
from node.cli.client import NodeError
from node.cli.console import age, counted, shown
from node.cli.table import Column, cut, machine, table_lines
from node.cli.tasks.inbox import answer_elsewhere, item_notes
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.line_view import BOLD, DIM, RED, YELLOW, Line, diff_style
from node.cli.tui.panes.pane import CLOSE_KEYS, Act, ListPane, field_lines

SETTLE_S = 0.7
"""Time for which an item must have been shown before a key answers it; longer than the delay before a held key repeats.
"""
WHOLE_BYTES_MAX = 1 << 20
"""Bytes of an item that are fetched to be shown; a longer one stays cut, and cannot be allowed here."""
_HEADS = (Column("KIND"), Column("MACHINE", 1, 8), Column("SINCE", 2), Column("WHAT", 0, 16))
_OPTION = "  - "
_ACTS = {"o": "open", "m": "say", ".": "actions"}

Item = dict[str, Any]


def _takes_words(item: Item) -> bool:
    return bool(item["kind"] == "question" or item.get("mode") == "decision")


def _is_warning(item: Item) -> bool:
    return bool(item["kind"] == "problem" and item.get("mode") != "decision")


def numbered_options(item: Item) -> list[dict[int, str]]:
    """List for each question of an item the answers that it offers, by the index of their line."""
    if item.get("mode") == "decision":
        return [dict(enumerate(item["options"] or (), item["command"].count("\n") + 1))]
    if item["kind"] != "question":
        return []
    count = item.get("questions") or 1
    found: list[dict[int, str]] = [{} for _ in range(count)]
    question = 0
    for at, line in enumerate(item["command"].split("\n") if item.get("form") else ()):
        if question + 1 < count and line.startswith(f"{question + 2}. "):
            question += 1
        elif line.startswith(_OPTION) and len(found[question]) < 9:
            found[question][at] = line.removeprefix(_OPTION)
    labels = [{at: text.partition(": ")[0] for at, text in options.items()} for options in found]
    return [
        short if len(set(short.values())) == len(short) else whole for short, whole in zip(labels, found, strict=True)
    ]


def item_lines(item: Item, now: datetime) -> Iterator[Line]:
    """Format all of an item. Each row of its text has a mark in front, so that none can pass for HiveMesh's own."""
    yield Line(item["what"], BOLD)
    if item.get("dangerous"):
        yield Line("This call is dangerous.", f"{BOLD} {RED}")
    folder = item.get("cwd")
    fields = (
        ("machine", machine(item)),
        ("folder", None if folder and f"({folder})" in item["what"] else folder),
        ("session", item["session"]),
        ("task", item["task"]),
    )
    yield from field_lines(fields)
    form = item.get("form") or ("text" if item["kind"] == "question" else "command")
    numbers = {at: number for options in numbered_options(item) for number, at in enumerate(options, 1)}
    for at, text in enumerate(
        [*item["command"].split("\n"), *(item.get("options") or ())] if item["command"] or item.get("options") else ()
    ):
        if at in numbers:
            label = text.removeprefix(_OPTION).removeprefix(f"{numbers[at]}. ")
            yield Line(label, "", f"| [{numbers[at]}] ", ">     ", YELLOW)
        else:
            yield Line(
                text, diff_style(text) if form == "diff" else "", "$ " if form == "command" else "| ", "> ", YELLOW
            )
    yield from (Line(note, hang="  ") for note in item_notes(item, now))
    if item["can_answer"] is False:
        yield Line(answer_elsewhere(item), YELLOW)
    elif not item["complete"]:
        yield Line(f"this is only the start; it can be allowed once all of it is here, or on {item['name']}", YELLOW)


def _summary(item: Item) -> str:
    first = "" if item.get("mode") == "decision" else item["command"][:200].partition("\n")[0]
    return (
        f"edit {first.rpartition('/')[2]}"
        if item.get("form") == "diff" and first.startswith("--- ")
        else str(first or item["what"])
    )


def _named(item: Item) -> str:
    return f'"{cut(shown(_summary(item)), 32)}" on {item["name"]}'


def _identity(item: Item | None) -> tuple[str, str, str] | None:
    return None if item is None else (item["node"], item["id"], item["digest"])


class InboxPane(ListPane):
    """The items that wait for the user. The subject, an item or a row of ``fleet``, names the one to choose."""

    HELP: ClassVar[Any] = (
        ("y", "allow"),
        ("A", "allow, and the same in future"),
        ("N", "deny, with a reason"),
        ("1-9", "answer a question with that choice"),
        ("Enter", "type the answer to a question; else open"),
        ("o", "open its session or task"),
        ("m", "send its session a message"),
        (".", "all actions of its session"),
        *ListPane.DETAIL_KEYS,
        *CLOSE_KEYS,
    )

    def __init__(self, client: NodeClient, subject: dict[str, Any] | None = None) -> None:
        super().__init__(client)
        self.subject = subject
        self._items: dict[tuple[str, str], Item] | None = None
        self._whole: tuple[object, Item] | None = None
        """Identity of the chosen item as it is listed, and its whole form."""
        self._fetching: object = None
        self._shown: Item | None = None
        self._since_s = 0.0
        self._unasked = False
        """The shown item came by itself, and no key has been refused for it yet."""
        self._unheard = ""
        self._answered: object = None
        self._answers: list[str] = []

    async def follow(self) -> None:
        """Follow the inbox. Only the chosen item is fetched whole, since the node takes that for having been shown."""
        async with self.client.open("inbox", {"watch": True, "whole_bytes": 0}) as exchange:
            async for event, _ in exchange.events():
                if event.get("kind") == "inbox":
                    self._unheard = (
                        ""
                        if event["inbox"]
                        else unheard_note(away_names(await self.client.call("peers", {"members": True})), "prompts")
                    )
                    self.set_trouble("")
                    self._take(event["inbox"])
        raise OurFault("the node stopped")

    def _take(self, items: Sequence[Item]) -> None:
        first, before = self._items is None, _identity(self._shown)
        self._items = {(item["node"], item["id"]): item for item in items}
        self._draw_list()
        wanted = next((key for key, item in self._items.items() if self._is_subject(item)), None) if first else None
        if wanted is not None:
            self.entries.go_to(wanted)
        self.draw()
        if _identity(self._shown) != before:
            self._unasked = (
                (self.subject is not None and wanted is None) if first else before is None or before != self._answered
            )
            self._answered = None

    def _is_subject(self, item: Item) -> bool:
        subject = self.subject or {}
        if "digest" in subject:
            return bool(subject["id"] == item["id"])
        named = {subject.get("session"), subject.get("task"), subject.get("terminal")} - {None}
        return subject.get("node") == item["node"] and not named.isdisjoint((item["session"], item["task"]))

    def _draw_list(self) -> None:
        now, items = datetime.now(UTC), self._items or {}
        cells = [
            (
                item["kind"],
                item["name"],
                age((now - datetime.fromisoformat(item["since"])).total_seconds()),
                _summary(item),
            )
            for item in items.values()
        ]
        rows = table_lines(_HEADS, cells, columns=self.entries.columns)[1:]
        self.entries.display = bool(items)
        self.entries.show([Line(row, item=key, one_row=True) for key, row in zip(items, rows, strict=True)])

    def draw(self) -> None:
        """Show the list and the chosen item."""
        self._draw_list()
        item = self._chosen()
        if _identity(item) != _identity(self._shown):
            self._since_s, self._answers = time.monotonic(), []
            self.call_after_refresh(self._drawn_now)
        self._shown = item
        self.set_title("Inbox", counted(len(self._items), "item") if self._items else "")
        empty = [Line("reading…" if self._items is None else shown(self._unheard) or "nothing waits for you", DIM)]
        self.show_detail(_identity(item), list(item_lines(item, datetime.now(UTC))) if item else empty)
        self.set_keys(self._hint_for(item))

    def _drawn_now(self) -> None:
        self._since_s = max(self._since_s, time.monotonic())

    def _hint_for(self, item: Item | None) -> str:
        if item is None:
            return "q close"
        more = "o open  " * bool(item["session"] or item["task"]) + "Space more"
        if _is_warning(item) or item["can_answer"] is False:
            return f"N {'dismiss' if _is_warning(item) else 'deny'}  {more}"
        if options := numbered_options(item):
            which = f"question {len(self._answers) + 1} of {len(options)}: " * (len(options) > 1)
            count = len(options[len(self._answers)])
            return which + f"{'1-' * (count > 1)}{count} choose  " * bool(count) + "Enter type  N deny  Space more"
        if modes := item.get("modes"):
            return f"y allow, then {modes[0]} mode  A other mode  N deny  Space more"
        if item.get("dangerous"):
            return f"N deny  y allow  {more}"
        return "y allow  " + "A always  " * bool(item["kind"] != "proposal") + f"N deny  {more}"

    def _chosen(self) -> Item | None:
        key = self.entries.item
        item = (self._items or {}).get(key) if isinstance(key, tuple) else None
        if item is None or item["complete"]:
            return item
        if self._whole is not None and self._whole[0] == _identity(item):
            return item | {name: self._whole[1][name] for name in ("what", "command", "digest", "complete")}
        if self._fetching != _identity(item):
            self._fetching = _identity(item)
            self.start_reading(partial(self._fetch, item))
        return item

    async def _fetch(self, item: Item) -> None:
        try:
            found = await self.client.call("inbox", {"id": item["id"], "whole_bytes": WHOLE_BYTES_MAX})
        finally:
            if wanted := self._fetching == _identity(item):
                self._fetching = None
        whole = next(
            (one for one in found if (one["node"], one["id"]) == (item["node"], item["id"]) and one["complete"]), None
        )
        if wanted and whole is not None:
            self._whole = _identity(item), whole
            self.draw()

    def moved(self) -> None:
        """Show the item that the user has chosen."""
        self._unasked = False
        self.draw()

    def press(self, key: str, event: events.Key) -> bool:
        """Answer the shown item, or go to its session."""
        item = self._shown
        answering = (
            key in ("y", "A", "N") or re.fullmatch("[1-9]", key) or (key == "enter" and item and _takes_words(item))
        )
        if not answering and key not in (*_ACTS, "enter"):
            return super().press(key, event)
        if item is None:
            self.tell("nothing waits for you")
        elif answering:
            if refusal := self._refusal(item, key, event.time):
                self.tell(refusal, error=True)
            else:
                self._answer_by(key, item)
        elif item["session"] or item["task"]:
            self.post_message(Act(_ACTS.get(key, "open"), item))
        else:
            self.tell(f"this {item['kind']} belongs to no session")
        return True

    def _refusal(self, item: Item, key: str, pressed_s: float) -> str | None:
        if self._unasked or pressed_s < self._since_s + SETTLE_S:
            self._unasked, self._since_s = False, max(self._since_s, pressed_s)
            return "not answered: this item is new here; read it, then press the key again"
        if self._answered == _identity(item):
            return "your answer is on its way"
        if key == "N":
            return None
        if item["can_answer"] is False:
            return answer_elsewhere(item)
        if not item["complete"] or not self.detail.end_drawn:
            return "not answered: read it to its end first" + " (Space)" * bool(item["complete"])
        if (key in ("y", "A")) == _takes_words(item):
            return (
                "this is a question; Enter types an answer"
                if key in ("y", "A")
                else "this is no question; y allows it and N denies it"
            )
        return None

    def _answer_by(self, key: str, item: Item) -> None:
        """Act on an answering key. A question that follows stays bound to this item, whatever is shown by then."""
        named = _named(item)
        if key == "y":
            self._send(item, {"answer": "allow"})
        elif key == "A" and (modes := item.get("modes")):
            keys = {
                str(at): partial(self._send, item, {"answer": "allow", "mode": mode})
                for at, mode in enumerate(modes, 1)
            }
            self.ask_key("allow, and go on in: " + "  ".join(f"{at} {mode}" for at, mode in enumerate(modes, 1)), keys)
        elif key == "A":
            self.ask_key(
                f"allow {named}, and the same in future? y yes",
                {"y": partial(self._send, item, {"answer": "allow", "always": True})},
            )
        elif key == "N":
            self.ask_text(
                f"deny {named}; a reason, if any, then Enter:",
                lambda text: self._send(item, {"answer": "deny", "reason": text.strip() or None}),
            )
        elif key == "enter":
            self.ask_text(f"your answer to {named}:", partial(self._add_answer, item, [*self._answers]))
        elif choice := [*numbered_options(item)[len(self._answers)].values()][int(key) - 1 : int(key)]:
            if item["kind"] == "proposal" and choice == [EDIT]:
                self.ask_text("new text:", partial(self._add_answer, item, []), item["command"].partition("\n")[0])
            elif item["kind"] == "gate" and choice == ["changes"]:
                self.ask_text(
                    "what should be different:",
                    lambda text: self._add_answer(item, [], text.strip() and f"changes: {text}"),
                )
            else:
                self._add_answer(item, self._answers, choice[0])
        else:
            self.tell(f"there is no choice {key}; Enter types an answer", error=True)

    def _add_answer(self, item: Item, earlier: list[str], text: str) -> None:
        if not text.strip():
            return
        answers = [*earlier, text]
        if len(answers) == (item.get("questions") or 1):
            # The space keeps a choice of this name from being taken for the command.
            self._send(item, {"answer": "\n".join(answers) + " " * (answers in (["allow"], ["deny"]))})
        elif _identity(item) == _identity(self._shown):
            self._answers = answers
            self.draw()
        else:
            self.tell("not answered: that item is gone or has changed", error=True)

    def _send(self, item: Item, answer: Mapping[str, object]) -> None:
        self._answered, self._answers = _identity(item), []
        self.start(partial(self._call, item, answer))

    async def _call(self, item: Item, answer: Mapping[str, object]) -> None:
        found = None
        try:
            found = await self.client.call("answer", {"id": item["id"], "digest": item["digest"], **answer})
        except NodeError as refused:
            if refused.reason != "needs_yes":
                raise
            self.ask_key(
                f"{refused.message} Send it? Y yes", {"Y": partial(self._send, item, {**answer, "secret": True})}
            )
            return
        finally:
            if found is None:
                self._answered = None
        word = (
            "dismissed"
            if _is_warning(item)
            else {"allow": "allowed", "deny": "denied"}.get(str(answer["answer"]), "answered")
        )
        more = [f"from now on: {found['line']}"] * bool(found["line"]) + [found["note"]] * bool(found["note"])
        self.tell("; ".join([f"{word} {_named(item)}", *more]))
