"""Main pane with the lessons and known failures of the current folder's repository."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, ClassVar

from textual import events

from node.cli.console import counted
from node.cli.folder import current_folder
from node.cli.hive.lessons import needs_review, state_of
from node.cli.table import cut
from node.cli.tui.client import NodeClient
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.line_view import DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines

READ_S = 3.0
"""Time between two readings of the lessons."""
DECISION_KEYS = (
    ("a", "approve: agents are told it"),
    ("r", "reject"),
    ("d", "forget, on all your machines"),
    ("t", "show rejected and archived ones too"),
    ("/", "only those with these words in their text or files"),
)
_QUESTIONS = {"a": 'tell agents "{}"?', "r": 'reject "{}"?', "d": 'forget "{}" on all your machines?'}
_QUOTED_COLUMNS = 54

Row = dict[str, Any]


class LessonsPane(ListPane):
    """The lessons in words, and the chosen one in full. An approval counts only for the text that was on the screen."""

    HELP: ClassVar[Any] = (
        ("j k Home G", "choose an entry"),
        *ListPane.DETAIL_KEYS[1:],
        *DECISION_KEYS,
        ("g", "draw them as a graph"),
        ("Esc", "clear the filter, else back to the profile"),
        ("q", "close"),
    )
    HINT = "a approve  r reject  d forget  g graph  / filter  t all  q close  Esc profile"

    def __init__(self, client: NodeClient, subject: Row | None = None) -> None:
        super().__init__(client)
        self._project = ""
        self._rows: dict[str, Row] | None = None
        self._shows_all = False
        self.words = ""

    @property
    def rows(self) -> dict[str, Row]:
        """The lessons that the filter leaves."""
        words = self.words.casefold().split()
        return {
            key: row
            for key, row in (self._rows or {}).items()
            if all(word in " ".join((row["text"], *row["files"])).casefold() for word in words)
        }

    @property
    def chosen(self) -> Row | None:
        """The lesson under the cursor."""
        return self.rows.get(str(self.entries.item))

    def _filter(self, words: str) -> None:
        self.words = words.strip()
        self.draw()

    async def follow(self) -> None:
        """Read the lessons again and again."""
        self._project = (await self.client.call("profile.show", {"cwd": current_folder()}))["project"]
        while True:
            found = await self.client.call("hive.lessons", {"project": self._project, "all": self._shows_all})
            self._rows = {
                row["lesson"]: row
                for row in found
                if row["category"] in ("lesson", "failure") and (self._shows_all or row["state"] != "muted")
            }
            self.set_trouble("")
            self.draw()
            await asyncio.sleep(READ_S)

    def draw(self) -> None:
        """Show the list, and the chosen lesson."""
        rows = self.rows
        waiting = sum(needs_review(row) for row in rows.values())
        self.set_title(
            f"Lessons with {self.words}" if self.words else "Lessons",
            f"{self._project}: {counted(len(rows), 'lesson')}, {waiting} to review" if rows else self._project,
        )
        self.set_keys(self.HINT)
        self.entries.show(
            [
                Line(row["text"], YELLOW * needs_review(row), f"{state_of(row):<10}", item=key, one_row=True)
                for key, row in rows.items()
            ]
        )
        if (row := self.chosen) is None:
            empty = (
                "Choose a lesson."
                if rows
                else "Nothing matches; Esc clears the filter."
                if self._rows
                else "No lessons yet. To learn from past sessions: hivemesh lesson add"
            )
            self.show_detail(None, [Line("reading…" if self._rows is None else empty, DIM)])
            return
        fields = [
            ("files", row["files"]),
            ("credit", f"{row['positive']} for, {row['negative']} against"),
            ("seen by", row["owners"]),
            ("id", row["lesson"][:12]),
        ]
        self.show_detail(_content(row), [Line(row["text"]), *field_lines(fields)])

    def press(self, key: str, event: events.Key) -> bool:
        """Decide on the chosen lesson."""
        row = self.chosen
        if key == "escape" and self.words:
            self._filter("")
        elif key in ("escape", "g"):
            self.post_message(ShowPane("knowledge" if key == "g" else "profile", {}))
        elif key == "/":
            self.ask_text("filter:", self._filter, self.words)
        elif key == "t":
            self._shows_all = not self._shows_all
            self.reload()
        elif row is None or key not in ("a", "r", "d"):
            return super().press(key, event)
        elif key == "a" and (self._detailed != _content(row) or not self.detail.end_drawn):
            self.tell("read it to its end first; Space scrolls", error=True)
        else:
            question = _QUESTIONS[key].format(cut(" ".join(row["text"].split()), _QUOTED_COLUMNS))
            self.ask_key(f"{question}  y yes", {"y": partial(self.start, partial(self._decide, key, row))})
        return True

    async def _decide(self, key: str, row: Row) -> None:
        named = {"lessons": [row["lesson"]]}
        if key == "a":
            (now,) = await self.client.call("hive.contents", named)
            if _content(now) != _content(row):
                self.tell("the lesson has changed; read it again", error=True)
                return
            await self.client.call("hive.accept", {"lessons": [now["id"]], "contents": [now["content"]]})
        else:
            await self.client.call(
                *(("hive.withdraw", named | {"mute": True}) if key == "r" else ("hive.forget", named)), timeout_s=None
            )
        self.tell({"a": "approved on this machine", "r": "rejected", "d": "forgotten"}[key])
        self.reload()


def _content(row: Row) -> tuple[object, ...]:
    return row["lesson"], row["text"], *row["files"]
