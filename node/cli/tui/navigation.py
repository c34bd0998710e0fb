"""Commands of the key table that move the cursor or change what the list shows; each takes the key that was pressed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from mesh.base.printable import one_line
from node.cli.sessions.fleet import FOCUSES
from node.cli.sessions.fleet_table import STATUSES
from node.cli.tui.sidebar import Sidebar
from node.cli.tui.tree import GROUPS, SORTS, Entry, View

T = TypeVar("T")
SEARCH_CHARS_MAX = 200


def _after(value: T, values: Sequence[T]) -> T:
    return values[(values.index(value) + 1) % len(values)]


class Navigation:
    """Works on the list and its view.

    Attributes:
        searching: Keys edit the search.
    """

    TARGETS = ("next", "previous", "number", "waiting")
    """Commands that name an entry to enter."""

    def __init__(self, sidebar: Sidebar, view: View) -> None:
        self._list, self._view = sidebar, view
        self.searching = False

    def target(self, command: str, key: str) -> Entry | None:
        """Return the entry that one of TARGETS names, if there is one."""
        entries = self._list.entries
        if command == "number":
            return next((entry for entry in entries if entry.number == int(key)), None)
        if command == "waiting":
            waiting = [
                entry
                for entry in entries
                if entry.status == "needs_you" and entry.kind != "subagent" and not entry.row.get("stale")
            ]
            waiting = [entry for entry in waiting if "shared_by" not in entry.row]
            chosen = self._list.chosen
            return _after(chosen, waiting) if chosen in waiting and not self._list.active else next(iter(waiting), None)
        at = next((at for at, entry in enumerate(entries) if entry.key == self._list.cursor), -1)
        order = (
            [*entries[at + 1 :], *entries[: at + 1]]
            if command == "next"
            else [*entries[max(0, at) :], *entries[: max(0, at)]][::-1]
        )
        return next((entry for entry in order if entry.kind == "session" and "shared_by" not in entry.row), None)

    def down(self, _: str) -> None:
        """Move to the next entry."""
        self._list.move(1)

    def up(self, _: str) -> None:
        """Move to the previous entry."""
        self._list.move(-1)

    def jump(self, key: str) -> None:
        """Move by a page, or to an end."""
        far = len(self._list.entries) if key in ("home", "end") else max(1, self._list.size.height * 2 // 3)
        self._list.move(-far if key in ("home", "pageup") else far)

    def parent(self, _: str) -> None:
        """Move to the entry above in the tree."""
        if (entry := self._list.chosen) and entry.parent:
            self._list.cursor = entry.parent

    def child(self, key: str) -> None:
        """Unfold the entry, or move to the first one below it."""
        if (entry := self._list.chosen) and entry.hidden:
            self.fold(key)
        elif entry:
            self._list.cursor = next((one.key for one in self._list.entries if one.parent == entry.key), entry.key)

    def fold(self, _: str) -> None:
        """Hide or show the entries below the chosen one."""
        if (entry := self._list.chosen) and (
            entry.hidden or any(one.parent == entry.key for one in self._list.entries)
        ):
            self._view.folded ^= {entry.key}

    def group(self, _: str) -> None:
        """Take the next grouping."""
        self._view.group = _after(self._view.group, GROUPS)

    def sort(self, _: str) -> None:
        """Take the next order."""
        self._view.sort = _after(self._view.sort, SORTS)

    def status(self, _: str) -> None:
        """Filter by the next status."""
        self._view.status = _after(self._view.status, (None, *STATUSES))

    def focus(self, _: str) -> None:
        """Filter by the next word of ``fleet --focus``."""
        self._view.focus = _after(self._view.focus, (None, *FOCUSES))

    def clear(self, _: str) -> None:
        """Remove all filters."""
        self._view.clear()

    def search(self, _: str) -> None:
        """Let the next keys edit the search."""
        self.searching = True

    def edit_search(self, key: str) -> None:
        """Take a key of the search; arrows still move the cursor."""
        text = self._view.search
        edited = {"backspace": text[:-1], "space": text + " ", "escape": "", "ctrl+c": "", "ctrl+u": ""}.get(
            key, text + key * (len(key) == 1)
        )
        self._view.search, self.searching = edited[:SEARCH_CHARS_MAX], key not in ("enter", "escape", "ctrl+c")
        self._list.move({"down": 1, "up": -1}.get(key, 0))

    def add_to_search(self, text: str) -> None:
        """Take a paste into the search."""
        self._view.search = (self._view.search + one_line(text, SEARCH_CHARS_MAX))[:SEARCH_CHARS_MAX]

    def show_all(self) -> None:
        """Remove filters and folds."""
        self._view.clear()
        self._view.folded.clear()
