"""The list at the left side: its lines, its cursor, its search and its mouse."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from textual import events
from textual.geometry import Region
from textual.message import Message

from mesh.base.printable import one_line
from node.cli.console import age
from node.cli.shared.sessions.fleet_table import seconds
from node.cli.tui.lines import Line, LinesView, Span, accent_of, clipped, folded, spread, width_of_line
from node.cli.tui.tree import NEEDS_YOU, Entry, View

WIDTH_MIN, WIDTH_MAX = 24, 60
GLYPHS: dict[str, Span] = {
    "needs_you": ("◆", "bold red"),
    "stuck": ("!", "red"),
    "limited": ("◔", "magenta"),
    "your_turn": ("◇", "yellow"),
    "working": ("●", "green"),
    "stopping": ("◐", "magenta"),
    "unknown": ("○", "dim"),
    "ended": ("·", "dim"),
}
"""Glyph of each status; they differ without colour too."""
_NAME_LINES = {"session": 2, "ready": 2, "item": 3}
"""Lines that the name of an entry may fill."""
_AROUND_NAME = 9
"""Columns of the number, the glyph and the age."""
_TASK_ENDS: dict[str, Span] = {"done": ("✓", "green"), "cancelled": GLYPHS["ended"]}

SEARCH_CHARS_MAX = 200


def glyph_of(entry: Entry) -> Span:
    """Return the glyph of a session, sub-agent or task."""
    if entry.kind in ("task", "job") and entry.status == "ended":
        return _TASK_ENDS.get(entry.task["state"], ("✗", "red"))
    return GLYPHS.get(entry.status, GLYPHS["unknown"])


def entry_lines(entry: Entry, columns: int, now_s: float, *, is_numbered: bool = True) -> list[Line]:
    """Format an entry: its name, and below it the place unless its group says that."""
    fold: Span = (f" +{entry.hidden}" if entry.hidden else "", "cyan")
    if entry.kind == "group":
        title = (entry.name, "bold red" if entry.name == NEEDS_YOU and not entry.aside else "bold")
        return [
            spread(
                [("▸ " if entry.hidden else "", ""), title, fold],
                clipped([(entry.aside, "cyan")], columns * 2 // 3 if "~" in entry.aside else columns // 2),
                columns,
            )
        ]
    row = entry.row
    since_s = seconds(
        (entry.subagent or row).get("since") or row.get("ended_at") or row.get("started_at") or row.get("created_at")
    )
    time: Span = (f"{age(None if since_s is None else now_s - since_s):>4}", "dim")
    quiet = "dim" if entry.status == "ended" or row.get("stale") else ""
    glyph = (glyph_of(entry)[0], "dim") if row.get("stale") else glyph_of(entry)
    if entry.kind == "subagent":
        return [
            spread(
                [("  " + entry.branches[-(columns // 2) :], "dim"), glyph, (" " + entry.name, quiet)],
                [fold, time],
                columns,
            )
        ]
    name, further = _wrapped_name(entry, columns - _AROUND_NAME - len(fold[0]), quiet)
    left = [(f"{entry.number if is_numbered and entry.number else ' '} ", "dim"), glyph, (" " + name, quiet)]
    if entry.kind in ("item", "ready") or (entry.kind == "task" and "~" in entry.aside):  # A suffix must not be cut.
        return [spread(left, [time], columns), *further, spread([("    " + entry.aside, "cyan")], [], columns)]
    if entry.kind == "task":
        return [spread(left, [*clipped([(entry.aside, "cyan")], columns // 4), time], columns)]
    row = entry.session
    right = [fold, (" " * bool(entry.hidden) + ("stale" if row["stale"] else row["agent"][:6]), "dim"), time]
    if width_of_line([*left, *right]) >= columns and not row["stale"]:
        del right[1]  # The title tells sessions apart better than the agent does.
    branch = (row.get("git") or {}).get("branch") or row["branch"]
    room = columns - width_of_line([*left, *right]) - 4
    aside = entry.aside
    if branch and room >= min(len(branch), 6):
        left += [(" [", "dim"), *clipped([(branch, "dim")], room), ("]", "dim")]
    elif branch and branch not in ("main", "master"):  # It tells the work trees of one project apart.
        aside = " · ".join(filter(None, (aside, branch)))
    if aside:
        further.append(spread([("    " + aside, "cyan")], [], columns))
    return [spread(left, right, columns), *further]


def _wrapped_name(entry: Entry, room: int, style: str) -> tuple[str, list[Line]]:
    """Split a name into the start that fits beside the age, and the lines that continue it."""
    if entry.kind not in _NAME_LINES:
        return entry.name, []
    if entry.row.get("stale"):
        room -= len("stale")
    start, *others = folded(entry.name, room)
    columns = room + _AROUND_NAME
    parts = folded("".join(others), columns - 4)
    last = _NAME_LINES[entry.kind] - 2
    parts[last:] = ["".join(parts[last:])]
    return start.rstrip(), [spread([("    " + part.rstrip(), style)], [], columns) for part in parts if part]


class Sidebar(LinesView):
    """The list. It takes no keys itself; the app moves its cursor.

    Attributes:
        cursor: Key of the chosen entry.
        active: The list has the keys.
    """

    @dataclass
    class Clicked(Message):
        """A click on an entry; ``menu`` for the right button."""

        key: str
        menu: bool

    def __init__(self) -> None:
        super().__init__(id="list")
        self.entries: Sequence[Entry] = ()
        self.cursor: str | None = None
        self.active = True
        self._keys: list[str | None] = []
        self._cursor_line: int | None = None

    @property
    def chosen(self) -> Entry | None:
        """The entry under the cursor."""
        return next((entry for entry in self.entries if entry.key == self.cursor), None)

    def take(self, entries: Sequence[Entry], *, active: bool) -> None:
        """Replace the entries. If the chosen one is gone and the list has the keys, the cursor goes to the nearest that
        stays.
        """
        old, self.entries, self.active = [entry.key for entry in self.entries], entries, active
        if active and self.chosen is None:
            at = old.index(self.cursor) if self.cursor in old else 0
            rows = [entry.key for entry in entries if entry.kind != "group"] or [entry.key for entry in entries]
            stays = set(rows)
            self.cursor = next((key for key in (*old[at:], *reversed(old[:at]), *rows) if key in stays), None)

    def move(self, by: int) -> None:
        """Move the cursor, up to the ends of the list."""
        keys = [entry.key for entry in self.entries]
        if keys:
            self.cursor = keys[max(0, min(len(keys) - 1, (keys.index(self.cursor) if self.cursor in keys else 0) + by))]

    def draw(self, view: View, columns: int, now_s: float, *, is_numbered: bool) -> None:
        """Draw the entries below the choices of the view, and scroll to the cursor if it has moved."""
        lines: list[Line] = [((f" {part}", "yellow"),) for part in folded(view.described(), columns - 2) if part]
        self._keys = [None] * len(lines)
        for entry in self.entries:
            if entry.kind == "group" and lines:
                lines.append(())
                self._keys.append(None)
            for line in entry_lines(entry, columns - 2, now_s, is_numbered=is_numbered):
                if entry.key != self.cursor:
                    lines.append(((" ", ""), *line))
                elif self.active:
                    lines.append(
                        tuple(
                            (text, "accent reverse" if accent_of(self) else "reverse")
                            for text, _ in ((" ", ""), *line, (" ", ""))
                        )
                    )
                else:
                    lines.append((("▌", "accent"), *((text, style or "bold") for text, style in line)))
                self._keys.append(entry.key)
        self.show([*lines, ()])  # The line of hints covers the last one.
        at = self._keys.index(self.cursor) if self.cursor and self.cursor in self._keys else None
        if at is not None and at != self._cursor_line:
            top = 0 if at + 4 <= self.size.height else max(0, at - 3)  # What waits for the user stands first.
            self.call_after_refresh(
                self.scroll_to_region, Region(0, top, 1, at + 4 - top), animate=False, immediate=True
            )
        self._cursor_line = at

    def on_click(self, event: events.Click) -> None:
        """Report the entry that was clicked."""
        at = event.y + self.scroll_offset.y
        if at < len(self._keys) and (key := self._keys[at]):
            self.post_message(self.Clicked(key, menu=event.button == 3))


class Navigation:
    """Works on the list and its view.

    Attributes:
        searching: Keys edit the search.
    """

    def __init__(self, sidebar: Sidebar, view: View) -> None:
        self._list, self._view = sidebar, view
        self.searching = False

    def target(self, command: str, key: str) -> Entry | None:
        """Return the entry that ``next``, ``previous``, ``waiting`` or ``number`` names, if there is one."""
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
            if chosen in waiting and not self._list.active:
                return waiting[(waiting.index(chosen) + 1) % len(waiting)]
            return next(iter(waiting), None)
        at = next((at for at, entry in enumerate(entries) if entry.key == self._list.cursor), -1)
        order = (
            [*entries[at + 1 :], *entries[: at + 1]]
            if command == "next"
            else [*entries[max(0, at) :], *entries[: max(0, at)]][::-1]
        )
        return next((entry for entry in order if entry.kind == "session" and "shared_by" not in entry.row), None)

    def move(self, where: str) -> None:
        """Move by an entry, by a page, or to an end."""
        page = max(1, self._list.size.height * 2 // 3)
        whole = len(self._list.entries)
        self._list.move({"down": 1, "up": -1, "pagedown": page, "pageup": -page, "end": whole, "home": -whole}[where])

    def parent(self) -> None:
        """Move to the entry above in the tree."""
        if (entry := self._list.chosen) and entry.parent:
            self._list.cursor = entry.parent

    def child(self) -> None:
        """Unfold the entry, or move to the first one below it."""
        if (entry := self._list.chosen) and entry.hidden:
            self.fold()
        elif entry:
            self._list.cursor = next((one.key for one in self._list.entries if one.parent == entry.key), entry.key)

    def fold(self) -> None:
        """Hide or show the entries below the chosen one."""
        if (entry := self._list.chosen) and (
            entry.hidden or any(one.parent == entry.key for one in self._list.entries)
        ):
            self._view.folded ^= {entry.key}

    def search(self) -> None:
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

    def search_line(self, columns: int) -> Line:
        """Format the search while it is typed."""
        typed = [(" /", "bold"), (self._view.search, ""), (" ", "reverse")]
        return clipped([*typed, ("  Enter keeps it, Esc clears it", "dim")], columns)

    def add_to_search(self, text: str) -> None:
        """Take a paste into the search."""
        self._view.search = (self._view.search + one_line(text, SEARCH_CHARS_MAX))[:SEARCH_CHARS_MAX]

    def show_all(self) -> None:
        """Remove filters and folds."""
        self._view.clear()
        self._view.folded.clear()
