"""Main pane with the lessons and suggested rules for the current folder's repository, or else for all."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar

from textual import events

from mesh.base.errors import MeshError
from node.cli.console import counted
from node.cli.folder import current_folder
from node.cli.hive.lessons import needs_review, state_of
from node.cli.table import cut
from node.cli.tui.client import NodeClient
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.line_view import DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines
from node.learning.lessons.wording import RULE, WAYS_TO_FILL, WHAT_FILLS_IT, in_words

READ_S = 3.0
"""Time between two readings of the lessons."""
QUOTED_AT_ONCE = 50
"""Lessons whose evidence is fetched in one reading."""
DECISION_KEYS = (
    ("a", "accept: agents are told it"),
    ("r", "reject"),
    ("d", "forget, on all your machines"),
    ("t", "show known failures, and rejected and archived ones too"),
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
        ("Esc", "clear the filter, else go back"),
        ("q", "close"),
    )
    HINT = "a accept  r reject  d forget  g graph  / filter  t all  q close  Esc back"

    def __init__(self, client: NodeClient, subject: Row | None = None) -> None:
        super().__init__(client)
        self.origin = {"from_profile": bool(subject and subject.get("from_profile"))}
        self._project = ""
        self._rows: dict[str, Row] | None = None
        self._shows_all = False
        self._quotes: dict[str, list[str]] = {}
        self.words = ""

    @property
    def rows(self) -> dict[str, Row]:
        """The lessons that the filter leaves."""
        words = self.words.casefold().split()
        return {
            key: row
            for key, row in (self._rows or {}).items()
            if all(word in " ".join((row["sentence"], *row["files"])).casefold() for word in words)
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
        with suppress(MeshError):  # The folder is in no repository; any other fault shows in the next call.
            self._project = (await self.client.call("profile.show", {"cwd": current_folder()}))["project"]
        while True:
            wanted = {"project": self._project, "with_general": True, "all": self._shows_all}
            found = filter(self.is_listed, map(in_words, await self.client.call("hive.lessons", wanted)))
            self._rows = {row["lesson"]: row for row in sorted(found, key=lambda row: row["listed_as"] == RULE)}
            await self._read_quotes([key for key in self._rows if key not in self._quotes][:QUOTED_AT_ONCE])
            self.set_trouble("")
            self.draw()
            await asyncio.sleep(READ_S)

    def is_listed(self, row: Row) -> bool:
        """Tell whether this pane shows a row."""
        return bool(row["listed_as"]) or (self._shows_all and row["category"] in ("lesson", "failure"))

    async def _read_quotes(self, keys: list[str]) -> None:
        if keys:
            with suppress(MeshError):  # One was forgotten meanwhile.
                found = await self.client.call("hive.contents", {"lessons": keys})
                self._quotes |= {row["lesson"]: row.get("quotes", []) for row in found}

    def draw(self) -> None:
        """Show the list, and the chosen lesson."""
        rows = self.rows
        waiting = sum(needs_review(row) for row in rows.values())
        rules, place = sum(row["listed_as"] == RULE for row in rows.values()), self._project or "all projects"
        counts = [counted(len(rows) - rules, "lesson"), f"{waiting} to review"]
        if rules:
            counts.append(counted(rules, "rule"))
        title = f"Lessons with {self.words}" if self.words else "Lessons"
        self.set_title(title, f"{place}: {', '.join(counts)}" if rows else place)
        self.set_keys(self.HINT)
        width = 16 if rules else 10
        self.entries.show(
            [
                Line(row["sentence"], YELLOW * needs_review(row), _state(row).ljust(width), item=key, one_row=True)
                for key, row in rows.items()
            ]
        )
        if (row := self.chosen) is None:
            self.show_detail(None, [Line(text, DIM) for text in self._without_choice()])
            return
        fields = [
            ("applies", row["place"]),
            ("files", row["files"]),
            ("evidence", row["evidence"]),
            *(("from", text) for text in self._quotes.get(row["lesson"], ())),
            ("use", row["use"]),
            ("effect", "" if row.get("in_use") else row["effect"]),
            ("id", row["lesson"][:12]),
        ]
        self.show_detail(_content(row), [Line(row["sentence"]), *field_lines(fields)])

    def _without_choice(self) -> list[str]:
        if self._rows is None:
            return ["reading…"]
        if self._rows:
            return ["Choose a lesson." if self.rows else "Nothing matches; Esc clears the filter."]
        ways = (line for why, command in WAYS_TO_FILL for line in (f"{why}:", f"  {command}"))
        return [f"No lessons yet. {WHAT_FILLS_IT}", *ways]

    def press(self, key: str, event: events.Key) -> bool:
        """Decide on the chosen lesson."""
        row = self.chosen
        if key == "escape" and self.words:
            self._filter("")
        elif key == "escape" and self.origin["from_profile"]:
            self.post_message(ShowPane("profile", {}))
        elif key == "g":
            self.post_message(ShowPane("knowledge", self.origin))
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
            asked = 'accept "{}"?' if (key, row["listed_as"]) == ("a", RULE) else _QUESTIONS[key]
            question = asked.format(cut(" ".join(row["sentence"].split()), _QUOTED_COLUMNS))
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
        self.tell({"a": "accepted on this machine", "r": "rejected", "d": "forgotten"}[key])
        self.reload()


def _state(row: Row) -> str:
    if row["listed_as"] != RULE:
        return state_of(row)
    return "accepted rule" if row["state"] == "accepted" else "suggested rule"


def _content(row: Row) -> tuple[object, ...]:
    return row["lesson"], row["stance"], row["text"], *row["files"]
