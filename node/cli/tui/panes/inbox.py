"""Main pane with the inbox of all machines: the list, and the chosen item in full."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import Any

from mesh.base.errors import MeshError, OurFault
from mesh.base.ids import short_session
from node.base import replies
from node.base.operations.unheard import away_names
from node.cli.commands.inbox.item_text import item_notes, ready_words, said_lines
from node.cli.console import counted, shown
from node.cli.table import Column, time_ago
from node.cli.tui.answers import Answers, identity
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import BOLD, DIM, RED, YELLOW, Line, LineView, styled_rows
from node.cli.tui.panes.pane import Act, ListPane, field_lines
from node.cli.tui.request import action_lines, asker, mark_style, marked_lines
from node.cli.tui.state import POLL_S
from node.inbox.items.title import item_title

WHOLE_BYTES_MAX = 1 << 20
"""Bytes of an item that are fetched to be shown; a longer one stays cut, and cannot be allowed here."""
_HEADS = (Column("KIND"), Column("MACHINE", 1, 8), Column("SINCE", 2), Column("WHAT", 0, 16))
_PROMPTS = ("permission", "question")
"""Kinds of items for which an agent stands still; they are listed first."""
_RUNS = "runs"
"""Key of the one line that stands for the results of all plain runs."""
_ASKING = "asking"
"""Key of the one line for all sessions whose turn ended with a question."""

Item = dict[str, Any]


def _kind(row: replies.InboxItem | Item) -> str:
    return "to approve" if row["kind"] == "gate" else str(row["kind"])


def item_lines(item: replies.InboxItem, machine: str, now: datetime) -> Iterator[Line]:
    """Format all of an item."""
    yield Line(item_title(item), BOLD)
    if item.get("dangerous"):
        yield Line("This call is dangerous.", f"{BOLD} {RED}")
    facts = (
        machine,
        asker(item),
        item["session"] and f"session {short_session(item['session'])}",
        item["task"] and f"task {item['task'][:12]}",
    )
    yield Line(" · ".join(filter(None, facts)), DIM)
    for mark, hang, text, style in marked_lines(item):
        yield Line(text, style, mark, hang, mark_style(mark))
    yield from (Line(note, hang="  ") for note in item_notes(item, now))
    for mark, hang, text, style in action_lines(item):
        yield Line(text, style, mark, hang, mark_style(mark))
    # The node offers an agent no actions.
    refused = item["actions"][0]["refused"] if item["actions"] else item.get("how")
    if refused:
        yield Line(refused, YELLOW)


def _ready_lines(ready: Item, machine: str) -> list[Line]:
    fields = (("machine", machine), ("project", ready["project"]))
    return [
        Line(ready_words(ready), BOLD),
        *field_lines(fields),
        Line(ready["title"], head="  "),
        *map(Line, said_lines(ready)),
    ]


class InboxPane(ListPane):
    """The items that wait for the user. The subject, an item or a row of ``fleet``, names the one to choose."""

    HINTED = ("apply", "deny")

    def __init__(self, client: NodeClient, subject: dict[str, Any] | None = None) -> None:
        super().__init__(client)
        self.subject = subject
        self._items: dict[tuple[str, str], replies.InboxItem] | None = None
        self._whole: tuple[object, replies.InboxItem] | None = None
        """Identity and actions of the chosen item as it is listed, and its whole form."""
        self._fetching: object = None
        self._answers = Answers(client, self, self.draw)
        self._unheard = ""
        self._ready: dict[str, Item] = {}
        self._asking = 0
        self._lists_runs = False
        self._pinned = LineView(classes="list detail")
        """Repeats the choices below a text that is too long to show them."""
        self.views = (*self.views, self._pinned)

    def on_mount(self) -> None:
        """Follow finished work too; Textual also calls the handler of the base class."""
        self.start_reading(self._follow_ready)

    async def _follow_ready(self) -> None:
        while True:
            with suppress(MeshError, OSError):
                self._ready = {one["id"]: one for one in await self.client.call("ready", {"all": True})}
                if self._items is not None:
                    self._take(list(self._items.values()))
                self._asking = sum(
                    bool(row.get("has_question")) for row in await self.client.call(replies.FLEET, {"own": True})
                )
                self.draw()
            await asyncio.sleep(POLL_S)

    async def follow(self) -> None:
        """Follow the inbox. Only the chosen item is fetched whole, since the node takes that for having been shown."""
        async with self.client.open(replies.INBOX, {"watch": True, "whole_bytes": 0}) as exchange:
            async for event, _ in exchange.events():
                if event.get("kind") == "inbox":
                    self._unheard = (
                        ""
                        if event["inbox"]
                        else self.unheard_note(
                            away_names(await self.client.call(replies.PEERS, {"members": True})), "prompts"
                        )
                    )
                    self.set_trouble("")
                    self._take(event["inbox"])
        raise OurFault("the node stopped")

    def _take(self, items: Sequence[replies.InboxItem]) -> None:
        first = self._items is None
        items = sorted(items, key=lambda item: (not item["actionable"], item["kind"] not in _PROMPTS))
        self._items = {(item["node"], item["id"]): item for item in items}
        self._draw_list()
        wanted = next((key for key, item in self._items.items() if self._is_subject(item)), None) if first else None
        if wanted is not None:
            self.entries.go_to(wanted)
        self.draw()

    def _is_subject(self, item: replies.InboxItem) -> bool:
        subject = self.subject or {}
        if "digest" in subject:
            return bool(subject["id"] == item["id"])
        named = {subject.get("session"), subject.get("task"), subject.get("terminal")} - {None}
        return subject.get("node") == item["node"] and not named.isdisjoint((item["session"], item["task"]))

    def _runs(self) -> list[str]:
        """List the results that share one line; a single one has its own."""
        runs = [key for key, ready in self._ready.items() if ready.get("is_run")]
        return runs if len(runs) > 1 and not self._lists_runs else []

    def _list_runs(self) -> None:
        self._lists_runs = True
        self.draw()

    async def _dismiss(self, runs: Sequence[str]) -> None:
        for task in runs:
            await self.client.call("inbox.dismiss", {"task": task})
            self._ready.pop(task, None)
        self.tell(f"dismissed: {counted(len(runs), 'result')}")
        self.draw()

    def _draw_list(self) -> None:
        cells: dict[Any, tuple[str, ...]] = {}
        if self._items is not None:
            cells = {
                key: (_kind(one), self.machine_name(one), time_ago(one["since"]), one["summary"] or "")
                for key, one in self._items.items()
            }
            cells |= {
                key: (_kind(one), self.machine_name(one), time_ago(one["since"]), one["title"])
                for key, one in self._ready.items()
            }
            if runs := self._runs():
                cells = {key: row for key, row in cells.items() if key not in runs}
                cells[_RUNS] = "results", "", "", f"{counted(len(runs), 'run')} left changes"
            if self._asking:
                cells[_ASKING] = "question", "", "", f"{counted(self._asking, 'session')} asked you a question"
        self.entries.display = bool(cells)
        self.entries.show(self.table(_HEADS, list(cells.values()), cells)[1:])

    def draw(self) -> None:
        """Show the list and the chosen item."""
        self._draw_list()
        item = self._chosen()
        if self._answers.show(item):
            self.call_after_refresh(self._drawn_now)
        count = len(self._items or ()) + len(self._ready)
        self.set_title("Inbox", counted(count, "item") if count else "")
        if item is not None:
            lines = list(item_lines(item, self.machine_name(item), datetime.now(UTC)))
            lines = list(map(self._as_answered, lines))
        elif ready := self._chosen_ready():
            lines = _ready_lines(self.with_usual_project(ready), self.machine_name(ready))
        elif self.entries.item == _ASKING:
            lines = [Line("`hivemesh fleet report` shows what these agents asked. Reply with a prompt.")]
        elif self.entries.item == _RUNS:
            lines = [Line("Commands that you ran on other machines changed files there. None of it is applied here.")]
        else:
            lines = [Line("reading…" if self._items is None else shown(self._unheard) or "nothing is waiting", DIM)]
        self._pin_choices(lines)
        self.show_detail(identity(item), lines)

    def _as_answered(self, line: Line) -> Line:
        return line._replace(text=self._answers.reworded(line.head, line.text), head=self._answers.with_tick(line.head))

    def _pin_choices(self, lines: Sequence[Line]) -> None:
        choices = question["choices"] if (question := self._answers.question) else []
        room = self.detail.size.height + (self._pinned.outer_size.height if self._pinned.display else 0)
        rows = (row for line in lines for row in styled_rows(line, self.detail.columns))
        self._pinned.display = bool(choices) and next(islice(rows, room, None), None) is not None
        self._pinned.show(
            [
                self._as_answered(Line(one["label"], "", f"[{at}] ", None, mark_style("["), one_row=True))
                for at, one in enumerate(choices, 1)
            ]
        )

    def _chosen_ready(self) -> Item | None:
        return self._ready.get(key) if isinstance(key := self.entries.item, str) else None

    def _drawn_now(self) -> None:
        self._answers.begin_again()
        self.draw()  # Only now is it known how much room the text has.

    def _chosen(self) -> replies.InboxItem | None:
        key = self.entries.item
        item = (self._items or {}).get(key) if isinstance(key, tuple) else None
        if item is None or item["complete"]:
            return item
        if self._whole is not None and self._whole[0] == (identity(item), item["actions"]):
            return {**self._whole[1], "advice": item.get("advice")}
        if self._fetching != identity(item):
            self._fetching = identity(item)
            self.start_reading(partial(self._fetch, item))
        return item

    async def _fetch(self, item: replies.InboxItem) -> None:
        try:
            found = await self.client.call(replies.INBOX, {"id": item["id"], "whole_bytes": WHOLE_BYTES_MAX})
        finally:
            if wanted := self._fetching == identity(item):
                self._fetching = None
        whole = next(
            (one for one in found if (one["node"], one["id"]) == (item["node"], item["id"]) and one["complete"]), None
        )
        if wanted and whole is not None:
            self._whole = (identity(item), item["actions"]), whole
            self.draw()

    @property
    def about(self) -> Mapping[str, Any] | None:
        """The session or task of the shown item, or the chosen result."""
        if ready := self._chosen_ready():
            return None if ready["kind"] == "job" else ready | {"task": ready["id"]}
        item = self._answers.item
        return item if item and (item["session"] or item["task"]) else None

    def commands(self) -> Iterator[Command]:
        """Answer the shown item, or go to what it is about."""
        yield from self._answers.commands()
        yield self.more_command()
        ready = self._chosen_ready()
        if self.entries.item == _RUNS and (runs := self._runs()):
            question = f"Dismiss {counted(len(runs), 'result')}? Each is then deleted with its task."
            dismiss = partial(self.confirm, question, partial(self.start, partial(self._dismiss, runs)))
            yield Command("enter", "List the results of runs", self._list_runs, "list them")
            yield Command("deny", "Dismiss the results of all runs", dismiss, "dismiss all")
        elif ready and ready["kind"] == "job":
            yield Command("enter", "Open the job", self.opener("job", {"job": ready["id"]}), "review")
        elif self.about:
            go = Act("diff" if ready else "open", dict(self.about))
            yield Command("enter", "", partial(self.post_message, go), "review" if ready else "open")

    def command_for(self, name: str, pressed_s: float) -> Command | None:
        """Let an answer know when its key was pressed."""
        return self._answers.command_for(name, pressed_s) or super().command_for(name, pressed_s)

    def take_key(self, key: str, pressed_s: float) -> bool:
        """Show the choices of the next question after an answer."""
        is_taken = super().take_key(key, pressed_s)
        self.draw()
        return is_taken

    def uncovered(self, covered_s: float) -> None:
        """Give an item that came behind a dialog its first second."""
        self._answers.begin_again(covered_s)

    def has_shown_all(self) -> bool:
        """Tell whether the last line of the item has been on the screen."""
        return self.detail.end_drawn

    def show_rest(self) -> None:
        """Say how to read on."""
        self.tell("not answered: read it to its end first (Space)", error=True)
