"""Main pane with the inbox of all machines. An answer carries the digest of the item as it was drawn.

A key answers only an item that the user can have read: one that has stood for SETTLE_S without an answering key, so
that a held key answers nothing. An item that came under the cursor or changed by itself refuses the first key in any
case. A yes also needs the item's last line to have been on the screen.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import Any, ClassVar

from textual import events

from mesh.base.errors import MeshError, OurFault
from node.base.operations.unheard import away_names, unheard_note
from node.cli.client import NodeError
from node.cli.console import age, counted, shown
from node.cli.table import Column, cut, machine, table_lines
from node.cli.tasks.item_text import hanging, item_notes, ready_words, text_lines
from node.cli.tui.client import NodeClient
from node.cli.tui.lines import diff_style
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.line_view import BOLD, DIM, RED, YELLOW, Line, LineView, styled_rows
from node.cli.tui.panes.pane import CLOSE_KEYS, Act, ListPane, field_lines
from node.cli.tui.state import POLL_S
from node.inbox.items.offers import action_of, answer_arguments, offered

SETTLE_S = 0.7
"""Time for which an item must have been shown before a key answers it; longer than the delay before a held key repeats.
"""
WHOLE_BYTES_MAX = 1 << 20
"""Bytes of an item that are fetched to be shown; a longer one stays cut, and cannot be allowed here."""
_HEADS = (Column("KIND"), Column("MACHINE", 1, 8), Column("SINCE", 2), Column("WHAT", 0, 16))
_ACTS = {"o": "open", "i": "say", "m": "say", ".": "actions"}
_ANSWERS = {"y": "allow", "A": "always", "N": "deny"}

Item = dict[str, Any]
Answer = tuple[str, str]
"""The numbers of the choices for one question, and the user's own words."""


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
    for mark, text in text_lines(item):
        yield Line(text, diff_style(text) if item.get("form") == "diff" else "", mark, hanging(mark), YELLOW)
    yield from (Line(note, hang="  ") for note in item_notes(item, now))
    # The node offers an agent no actions.
    refused = item["actions"][0]["refused"] if item["actions"] else item.get("how")
    if refused:
        yield Line(refused, YELLOW)


def _ready_lines(ready: Item) -> list[Line]:
    fields = (("machine", ready["name"]), ("project", ready["project"]), ("files changed", ready["files_changed"]))
    return [Line(ready_words(ready), BOLD), *field_lines(fields), Line(ready["title"], "", "| ", "> ", YELLOW)]


def _possible(item: Item, do: str) -> list[Item]:
    return [one for one in item["actions"] if one["do"] == do and not one["refused"]]


def _action_for(item: Item, key: str) -> Mapping[str, Any] | None:
    if key == "A" and (mode := action_of(item, "mode")):
        return mode
    if key == "y" and item["asked"]:  # A decision's yes is one of its numbered choices.
        return None
    return action_of(item, _ANSWERS.get(key, "answer"))


def _named(item: Item) -> str:
    return f'"{cut(shown(item["summary"]), 32)}" on {item["name"]}'


def _identity(item: Item | None) -> tuple[str, str, str] | None:
    return None if item is None else (item["node"], item["id"], item["digest"])


class InboxPane(ListPane):
    """The items that wait for the user. The subject, an item or a row of ``fleet``, names the one to choose."""

    HELP: ClassVar[Any] = (
        ("y", "allow"),
        ("A", "allow, and the same in future"),
        ("N", "deny, with a reason"),
        ("1-9", "answer a question with that choice"),
        ("0", "type the number of a choice"),
        ("Enter", "type the answer to a question; else open"),
        ("o", "open its session or task"),
        ("i", "send its session a message"),
        (".", "all actions of its session"),
        *ListPane.DETAIL_KEYS,
        *CLOSE_KEYS,
    )

    def __init__(self, client: NodeClient, subject: dict[str, Any] | None = None) -> None:
        super().__init__(client)
        self.subject = subject
        self._items: dict[tuple[str, str], Item] | None = None
        self._whole: tuple[object, Item] | None = None
        """Identity and actions of the chosen item as it is listed, and its whole form."""
        self._fetching: object = None
        self._shown: Item | None = None
        self._since_s = 0.0
        self._unasked = False
        """The shown item came by itself, and no key has been refused for it yet."""
        self._unheard = ""
        self._answered: object = None
        self._answers: list[Answer] = []
        self._marked: list[int] = []
        """The choices so far for a question that takes several."""
        self._ready: dict[str, Item] = {}
        self._pinned = LineView(classes="list detail")
        """Repeats the choices below a text that is too long to show them."""
        self.views = (*self.views, self._pinned)

    def on_mount(self) -> None:
        """Follow finished work too; Textual also calls the handler of the base class."""
        self.start_reading(self._follow_ready)

    async def _follow_ready(self) -> None:
        while True:
            with suppress(MeshError, OSError):
                self._ready = {one["id"]: one for one in await self.client.call("ready")}
                if self._items is not None:
                    self._take(list(self._items.values()))
            await asyncio.sleep(POLL_S)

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
        items = sorted(map(offered, items), key=lambda item: not item["actionable"])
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
        now = datetime.now(UTC)

        def since(row: Item) -> str:
            return age((now - datetime.fromisoformat(row["since"])).total_seconds()) if row["since"] else ""

        cells: dict[Any, tuple[str, ...]] = {}
        if self._items is not None:
            cells = {key: (one["kind"], one["name"], since(one), one["summary"]) for key, one in self._items.items()}
            cells |= {key: (one["kind"], one["name"], since(one), one["title"]) for key, one in self._ready.items()}
        rows = table_lines(_HEADS, list(cells.values()), columns=self.entries.columns)[1:]
        self.entries.display = bool(cells)
        self.entries.show([Line(row, item=key, one_row=True) for key, row in zip(cells, rows, strict=True)])

    def draw(self) -> None:
        """Show the list and the chosen item."""
        self._draw_list()
        item = self._chosen()
        if _identity(item) != _identity(self._shown):
            self._since_s, self._answers, self._marked = time.monotonic(), [], []
            self.call_after_refresh(self._drawn_now)
        self._shown = item
        count = len(self._items or ()) + len(self._ready)
        self.set_title("Inbox", counted(count, "item") if count else "")
        if item is not None:
            lines = list(item_lines(item, datetime.now(UTC)))
        elif ready := self._chosen_ready():
            lines = _ready_lines(ready)
        else:
            lines = [Line("reading…" if self._items is None else shown(self._unheard) or "nothing waits for you", DIM)]
        self._pin_choices(item, lines)
        self.show_detail(_identity(item), lines)
        self.set_keys(self._hint_for(item))

    def _pin_choices(self, item: Item | None, lines: Sequence[Line]) -> None:
        choices = item["asked"][len(self._answers)]["choices"] if item and _possible(item, "answer") else []
        room = self.detail.size.height + (self._pinned.outer_size.height if self._pinned.display else 0)
        rows = (row for line in lines for row in styled_rows(line, self.detail.columns))
        self._pinned.display = bool(choices) and next(islice(rows, room, None), None) is not None
        self._pinned.show(
            [Line(one["label"], "", f"[{at}] | ", None, YELLOW, one_row=True) for at, one in enumerate(choices, 1)]
        )

    def _chosen_ready(self) -> Item | None:
        return self._ready.get(key) if isinstance(key := self.entries.item, str) else None

    def _drawn_now(self) -> None:
        self._since_s = max(self._since_s, time.monotonic())
        self.draw()  # Only now is it known how much room the text has.

    def _hint_for(self, item: Item | None) -> str:
        if item is None:
            return "Enter review  q close" if self._chosen_ready() else "q close"
        keys = []
        if _possible(item, "answer"):
            keys.append(self._question_keys(item))
        elif allow := _possible(item, "allow"):
            then = f", then {item['modes'][0]} mode" if item.get("modes") else ""
            keys.append(f"y {allow[0]['label'].lower()}{then}")
        if _possible(item, "mode"):
            keys.append("A other mode")
        elif _possible(item, "always") and not item.get("dangerous"):
            keys.append("A always")
        if deny := _possible(item, "deny"):
            keys.insert(0 if item.get("dangerous") else len(keys), f"N {deny[0]['label'].lower()}")
        if item["session"] or item["task"]:
            keys.append("o open")
        keys.insert(0 if self._pinned.display else len(keys), "Space more")
        return "  ".join(keys)

    def _question_keys(self, item: Item) -> str:
        at, keys = len(self._answers), []
        question = item["asked"][at]
        if count := len(question["choices"]):
            numbers = "1" if count == 1 else f"1-{min(count, 9)}"
            keys.append(f"{numbers} {'mark' if question['several'] else 'choose'}")
        if count > 9:
            keys.append("0 other number")
        if self._marked:
            keys.append(f"Enter send {','.join(map(str, self._marked))}")
        elif question["words"]:
            keys.append("Enter type")
        which = f"question {at + 1} of {len(item['asked'])}: " if len(item["asked"]) > 1 else ""
        return which + "  ".join(keys)

    def _chosen(self) -> Item | None:
        key = self.entries.item
        item = (self._items or {}).get(key) if isinstance(key, tuple) else None
        if item is None or item["complete"]:
            return item
        if self._whole is not None and self._whole[0] == (_identity(item), item["actions"]):
            return self._whole[1] | {"advice": item.get("advice")}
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
            self._whole = (_identity(item), item["actions"]), offered(whole)
            self.draw()

    def moved(self) -> None:
        """Show the item that the user has chosen."""
        self._unasked = False
        self.draw()

    def press(self, key: str, event: events.Key) -> bool:
        """Answer the shown item, or go to its session."""
        item = self._shown
        if (ready := self._chosen_ready()) and key in ("enter", "o", "d", ".", *_ANSWERS):
            if ready["kind"] == "job":
                self.post_message(ShowPane("job", {"job": ready["id"], "step": "", "menu": key == "."}))
            else:
                self.post_message(Act("actions" if key == "." else "diff", ready | {"task": ready["id"]}))
            return True
        answering = key in _ANSWERS or re.fullmatch("[0-9]", key) or (key == "enter" and item and item["asked"])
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
        action = _action_for(item, key)
        if action is None:
            return f"this is {'a' if item['asked'] else 'no'} question; its keys: {self._hint_for(item)}"
        if action["refused"]:
            return f"not answered: {action['refused']}"
        if key != "N" and not self.detail.end_drawn:
            return "not answered: read it to its end first (Space)"
        return None

    def _answer_by(self, key: str, item: Item) -> None:
        """Act on an answering key. A question that follows stays bound to this item, whatever is shown by then."""
        action = _action_for(item, key)
        assert action is not None
        send = partial(self._send, item, action)
        if action["do"] == "answer":
            self._choose(item, [*self._answers], key)
        elif action["do"] == "mode":
            ways = dict(enumerate([*_possible(item, "allow"), *_possible(item, "mode")], 1))
            keys = {str(at): partial(self._send, item, one) for at, one in ways.items()}
            self.ask_key("  ".join(f"{at} {one['label'].lower()}" for at, one in ways.items()), keys)
        elif key == "N" and action["needs"]:
            self.ask_text(
                f"{action['label'].lower()} {_named(item)}; a reason, if any, then Enter:",
                lambda text: send(reason=text.strip() or None),
            )
        elif key == "N":
            self.ask_key(f"{action['label'].lower()} {_named(item)}? Enter yes", {"enter": send})
        elif action["warning"]:
            self.ask_key(f"{_named(item)}: {action['warning']} y yes", {"y": send})
        else:
            send()

    def _choose(self, item: Item, earlier: list[Answer], key: str) -> None:
        question, add = item["asked"][len(earlier)], partial(self._add_answer, item, earlier)
        choice = {str(number): one for number, one in enumerate(question["choices"], 1)}.get(key)
        if key == "enter" and self._marked:
            add(",".join(map(str, self._marked)), "")
        elif key == "enter" and question["words"]:
            self.ask_text(f"your answer to {_named(item)}:", partial(add, ""))
        elif key in ("0", "enter"):
            self.ask_text("number of your choice:", lambda text: add(text.replace(" ", ""), ""))
        elif choice is None:
            self.tell(f"there is no choice {key}; Enter types an answer", error=True)
        elif choice["draft"]:
            self.ask_text(f"{choice['asks']}:", partial(add, ""), choice["draft"])
        elif choice["asks"]:
            self.ask_text(f"{choice['asks']}:", lambda text: add(key if text.strip() else "", text))
        elif question["several"]:
            self._marked = sorted({*self._marked} ^ {int(key)})
            self.draw()
        else:
            add(key, "")

    def _add_answer(self, item: Item, earlier: list[Answer], numbers: str, text: str) -> None:
        if not numbers and not text.strip():
            return
        answers = [*earlier, (numbers, text)]
        if len(answers) == len(item["asked"]):
            choices, words = map(list, zip(*answers, strict=True))
            self._send(item, _possible(item, "answer")[0], choices=choices, words=words)
        elif _identity(item) == _identity(self._shown):
            self._answers, self._marked = answers, []
            self.draw()
        else:
            self.tell("not answered: that item is gone or has changed", error=True)

    def _send(self, item: Item, action: Mapping[str, Any], **more: Any) -> None:
        self._answered, self._answers, self._marked = _identity(item), [], []
        self.start(partial(self._call, item, action, more))

    async def _call(self, item: Item, action: Mapping[str, Any], given: Mapping[str, Any]) -> None:
        found = None
        try:
            found = await self.client.call("answer", answer_arguments(item, action, given))
        except NodeError as refused:
            if refused.reason != "needs_yes":
                raise
            self.ask_key(
                f"{refused.message} Send it? Y yes", {"Y": partial(self._send, item, action, **given, secret=True)}
            )
            return
        finally:
            if found is None:
                self._answered = None
        more = [f"from now on: {found['line']}"] * bool(found["line"]) + [found["note"]] * bool(found["note"])
        self.tell("; ".join([f"{action['done']} {_named(item)}", *more]))
