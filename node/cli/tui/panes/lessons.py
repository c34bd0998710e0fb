"""Main pane with the lessons and suggested rules for the current folder's repository, or else for all."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from mesh.base.errors import MeshError
from node.cli.commands.lesson.list_add_remove import needs_review, state_of
from node.cli.console import counted
from node.cli.folder import current_folder
from node.cli.table import cut
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines
from node.learning.lessons.wording import RULE, WAYS_TO_FILL, WHAT_FILLS_IT, in_words

READ_S = 3.0
"""Time between two readings of the lessons."""
QUOTED_AT_ONCE = 50
"""Lessons whose evidence is fetched in one reading."""
_DECISIONS = {
    "allow": ("accept", "Accept: agents are told it", 'tell agents "{}"?', "accepted on this machine"),
    "deny": ("reject", "Reject", 'reject "{}"?', "rejected"),
    "kill": ("forget", "Forget it on all your machines", 'forget "{}" on all your machines?', "forgotten"),
}
"""By command: its hint, its label, its question, and the notice when it is done."""
_QUOTED_COLUMNS = 54

Row = dict[str, Any]


class LessonsPane(ListPane):
    """The lessons in words, and the chosen one in full. An approval counts only for the text that was on the screen."""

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
            self._project = (await self.client.call("job.profile.show", {"cwd": current_folder()}))["project"]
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
                found = await self.client.call("lesson.contents", {"lessons": keys})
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
        width = max([16 if rules else 10, *(len(_state(row)) + 1 for row in rows.values())])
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
            *(field for text in self._quotes.get(row["lesson"], ()) for field in _quote_fields(text)),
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

    def commands(self) -> Iterator[Command]:
        """Decide on the chosen lesson, or change what is listed."""
        if row := self.chosen:
            for name, (hint, label, _, _) in _DECISIONS.items():
                is_done = name == "allow" and state_of(row) == "accepted"
                yield Command(name, label, partial(self.ask_about, name, row), "" if is_done else hint)
        yield self.more_command()
        yield from self.view_commands()
        yield Command(
            "search", "Filter by words", partial(self.ask_text, "filter:", self._filter, self.words), "filter"
        )
        label = "Hide" if self._shows_all else "Show all: also"
        yield Command("", f"{label} known failures, rejected and archived lessons", self._toggle_all)
        if self.words:
            yield Command("back", "", partial(self._filter, ""))
        elif self.origin["from_profile"]:
            yield Command("back", "", self.opener("profile", {}))

    def view_commands(self) -> Iterator[Command]:
        """Yield the commands in which the list and the graph differ."""
        yield Command("tab", "Draw them as a graph", self.opener("knowledge", self.origin), "graph")

    def _toggle_all(self) -> None:
        self._shows_all = not self._shows_all
        self.reload()

    def ask_about(self, name: str, row: Row) -> None:
        """Ask before a decision; only a lesson that was read can be accepted."""
        if name == "allow" and (self._detailed != _content(row) or not self.detail.end_drawn):
            self.tell("read it to its end first; Space scrolls", error=True)
            return
        asked = 'accept "{}"?' if (name, row["listed_as"]) == ("allow", RULE) else _DECISIONS[name][2]
        question = asked.format(cut(" ".join(row["sentence"].split()), _QUOTED_COLUMNS))
        self.confirm(
            question, partial(self.start, partial(self._decide, name, row)), "y" if name == "kill" else "enter"
        )

    async def _decide(self, name: str, row: Row) -> None:
        named = {"lessons": [row["lesson"]]}
        if name == "allow":
            (now,) = await self.client.call("lesson.contents", named)
            if _content(now) != _content(row):
                self.tell("the lesson has changed; read it again", error=True)
                return
            await self.client.call("lesson.accept", {"lessons": [now["id"]], "contents": [now["content"]]})
        else:
            await self.client.call(
                *(("lesson.reject", named | {"mute": True}) if name == "deny" else ("lesson.remove", named)),
                timeout_s=None,
            )
        self.tell(_DECISIONS[name][3])
        self.reload()


def _quote_fields(text: str) -> list[tuple[str, str]]:
    first, *rest = text.strip().split("\n")
    return [("from", first), *(("", line) for line in rest)]


def _state(row: Row) -> str:
    if row["listed_as"] != RULE:
        return state_of(row)
    return "accepted rule" if row["state"] == "accepted" else "suggested rule"


def _content(row: Row) -> tuple[object, ...]:
    return row["lesson"], row["stance"], row["text"], *row["files"]
