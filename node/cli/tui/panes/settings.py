"""Main pane with this machine's settings as a form, which is saved only over the file from which it was read."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from functools import partial
from itertools import groupby
from typing import Any

from mesh.base.errors import Usage, explained
from node.base.config.setting import check_value
from node.base.config.settings import parse_setting, setting_of
from node.base.config.settings_form import Form, read_form, value_text
from node.cli.client import NodeError
from node.cli.console import counted
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import BOLD, DIM, RED, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines

_EDITS = {"switch": "switch", "choice": "next choice"}

Row = dict[str, Any]


def _group(row: Row) -> str:
    return str(row["key"].rpartition(".")[0] or "machine")


class SettingsPane(ListPane):
    """The settings; changes are collected, and saved together."""

    DEFAULT_CSS = "SettingsPane > .list { height: 1fr; max-height: 100%; } SettingsPane > .detail { height: 8; }"

    READ_S = 2.0
    """Time between two readings of the file while nothing is being changed."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._form = Form([], [], "")
        self._changes: dict[str, Any] = {}
        self._saving = False

    async def follow(self) -> None:
        """Show edits of the file, until the user begins a change here."""
        if not (self._changes or self._question):
            form = await asyncio.to_thread(read_form, self.client.home, os.environ)
            self.set_trouble("; ".join(form.warnings))
            if not (self._changes or self._question or self._saving) and form != self._form:
                self._form = form
                self.draw()

    def _value(self, row: Row) -> Any:
        return self._changes.get(row["key"], row["value"])

    def _chosen(self) -> tuple[Row | None, int]:
        """Return the chosen setting, and the index of its chosen item if it is a list."""
        key, index = self.entries.item if isinstance(self.entries.item, tuple) else ("", 0)
        return next((row for row in self._form.rows if row["key"] == key), None), index

    def _groups(self) -> list[tuple[str, list[Row]]]:
        order = list(dict.fromkeys(map(_group, self._form.rows)))
        return [
            (name, list(rows))
            for name, rows in groupby(sorted(self._form.rows, key=lambda row: order.index(_group(row))), _group)
        ]

    def _lines(self) -> Iterator[Line]:
        width = max((len(row["key"].rpartition(".")[2]) for row in self._form.rows), default=0)
        for name, rows in self._groups():
            yield Line(name, BOLD)
            for row in rows:
                key, value = row["key"], self._value(row)
                style = YELLOW if key in self._changes else RED if row["bad"] else "" if row["set"] else DIM
                head = f"{'*' if key in self._changes else ' '}{key.rpartition('.')[2]:<{width}} "
                for index, item in enumerate(value if row["type"] == "list" and value else [value]):
                    text = "invalid" if item is None else value_text(key, item) or "-"
                    yield Line(
                        text, style, " " * len(head) if index else head, head_style="", item=(key, index), one_row=True
                    )

    def draw(self) -> None:
        """Show the form, and the description of the chosen setting."""
        self.set_title(
            "Settings",
            f"{counted(len(self._changes), 'change')} not saved"
            if self._changes
            else str(self.client.home.config_file),
        )
        self.entries.show(list(self._lines()))
        row, index = self._chosen()
        if row is not None:
            self.show_detail((row["key"], index), self._details(row, index))

    def _details(self, row: Row, index: int) -> list[Line]:
        key, value = row["key"], self._value(row)
        both = [("yours", value), ("in the file", row["value"])] if key in self._changes else []
        whole = value[index] if row["type"] == "list" and value else value
        cut = [("value", whole)] if len(value_text(key, whole)) > self.entries.columns - 24 else []
        fields = [(head, "invalid" if one is None else value_text(key, one) or "empty") for head, one in (*both, *cut)]
        allowed = f"{row['min']} to {row['max']}" if row["min"] is not None else ", ".join(row["choices"] or ())
        facts = [
            allowed,
            f"default {value_text(key, row['default']) or 'empty'}",
            "applies at once" if row["live"] else "applies at the next start",
        ]
        return [
            Line(key, BOLD),
            *[Line(row["bad"], RED)] * bool(row["bad"]),
            *field_lines(fields),
            Line(row["about"]),
            Line("; ".join(filter(None, facts)), DIM),
        ]

    @property
    def is_unsaved(self) -> bool:
        """True while there are changes."""
        return bool(self._changes)

    def commands(self) -> Iterator[Command]:
        """Change the chosen setting, save, or go to another group."""
        row, index = self._chosen()
        if row is None:
            return
        is_list = row["type"] == "list"
        edit = partial(self._edit_list, "edit", row, index) if is_list else partial(self._edit, row)
        yield Command("enter", "Edit", edit, _EDITS.get(row["type"], "edit"))
        yield from self.save_commands(len(self._changes), self._save)
        if row["key"] in self._changes:
            yield Command("undo", "Undo the change", partial(self._change, row, row["value"], undo=True), "undo")
        if is_list:
            yield Command("", "Add a value", partial(self._edit_list, "add", row, index), "add")
            yield Command("kill", "Remove this value", partial(self._edit_list, "remove", row, index), "remove")
        yield Command("", "Take the default", partial(self._change, row, row["default"]))
        yield from self.search_commands()
        yield Command("tab", "Go to the next group", partial(self._go_by, row, 1), "group")
        yield Command("shift+tab", "", partial(self._go_by, row, -1))

    def _go_by(self, row: Row, step: int) -> None:
        groups = self._groups()
        at = [name for name, _ in groups].index(_group(row)) + step
        self.entries.go_to((groups[at % len(groups)][1][-1]["key"], 0))
        self.entries.go_to((groups[at % len(groups)][1][0]["key"], 0))
        self.draw()

    def search(self, words: str, step: int) -> None:
        """Go to the next (1) or previous (-1) setting with a text in its full name or its value."""
        self._sought = words
        self.entries.mark(words)
        texts = {one.item: f"{one.item[0]} {one.text}" for one in self._lines() if isinstance(one.item, tuple)}
        items = list(texts)[::step]
        after = next((at for at, item in enumerate(items, 1) if item == self.entries.item), 0)
        found = [item for item in items[after:] + items[:after] if words.casefold() in texts[item].casefold()]
        if not found:
            self.tell(f"not found: {words}")
        elif words:
            self.entries.go_to(found[0])
            self.draw()

    def _edit(self, row: Row) -> None:
        value = self._value(row)
        if row["type"] == "switch":
            self._change(row, not value)
        elif choices := row["choices"]:
            self._change(
                row, choices[(choices.index(value) + 1) % len(choices)] if value in choices else row["default"]
            )
        else:
            self._ask(row, "" if value is None else value_text(row["key"], value))

    def _ask(self, row: Row, text: str, problem: str = "") -> None:
        def typed(text: str) -> None:
            try:
                self._change(row, parse_setting(row["key"], text))
            except Usage as error:
                self._ask(row, text, explained(error))

        self.ask_text(problem or f"{row['key']}:", typed, text)

    def _edit_list(self, do: str, row: Row, index: int) -> None:
        items = self._value(row)
        if items is None:
            self.tell(f"{row['key']} is invalid; fix it in the file, or take the default from the menu", error=True)
        elif do == "remove":
            self._change(row, items[:index] + items[index + 1 :])
        elif do == "add" or not items:
            self._ask_item(row, slice(index + 1, index + 1), "")
        elif value_text(row["key"], items[index]) != items[index] or not items[index].isprintable():
            self.tell("a part of this line is not shown; add a new one, and remove this one with x", error=True)
        else:
            self._ask_item(row, slice(index, index + 1), items[index])

    def _ask_item(self, row: Row, place: slice, text: str, problem: str = "") -> None:
        def typed(text: str) -> None:
            items, setting = list(self._value(row)), setting_of(row["key"])
            items[place] = [text.strip()] if text.strip() else []
            try:
                # The node looks the names of machines up when it saves.
                self._change(row, items if setting.kind == "machines" else check_value(setting, items))
            except Usage as error:
                self._ask_item(row, place, text, explained(error))

        self.ask_text(problem or f"one value of {row['key']}:", typed, text)

    def _change(self, row: Row, value: object, *, undo: bool = False) -> None:
        if undo or (value == row["value"] and not row["bad"]):
            self._changes.pop(row["key"], None)
        else:
            self._changes[row["key"]] = value
        self.draw()

    async def _save(self) -> None:
        if self._saving or not self._changes:
            self.tell("saving" if self._saving else "nothing to save")
            return
        changes, self._saving = dict(self._changes), True
        try:
            found = await self.client.call("config.set", {"changes": changes, "file_hash": self._form.file_hash})
        except NodeError as refused:
            if refused.reason != "changed":
                raise
            await self._show_conflict()
        else:
            self._form = await asyncio.to_thread(read_form, self.client.home, os.environ)
            self._changes = {key: value for key, value in self._changes.items() if changes.get(key) != value}
            self.set_trouble("; ".join(self._form.warnings))
            later = [one["key"] for one in found if not one["applied"]]
            self.tell(f"saved; at the next start of the node: {', '.join(later)}" if later else "saved and applied")
        finally:
            self._saving = False
        self.draw()

    async def _show_conflict(self) -> None:
        """Show the file as it is now beside the user's values; the next save is over that version."""
        before = {row["key"]: row["value"] for row in self._form.rows}
        self._form = await asyncio.to_thread(read_form, self.client.home, os.environ)
        clashes = [row for row in self._form.rows if row["key"] in self._changes and row["value"] != before[row["key"]]]
        both = [
            f"{row['key']} is {value_text(row['key'], row['value'])} there, yours is "
            f"{value_text(row['key'], self._value(row))}"
            for row in clashes
        ]
        self.set_trouble(
            "not saved, the file has changed: "
            + ("; ".join(both) or "in other places")
            + ". Ctrl-s saves yours, u undoes one"
        )
        self.draw()
        if clashes:
            self.entries.go_to((clashes[0]["key"], 0))
