"""The menu of all commands, which typing narrows down, and the help."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from mesh.base.printable import one_line
from node.cli.tui.dialogs import Dialog, Field
from node.cli.tui.keys import Command
from node.cli.tui.lines import Line, clipped, folded_lines, spread

ROWS_MAX = 24
"""Commands that are in sight at once on a tall screen."""
REASON_ROWS = 2
PASTE_CHARS_MAX = 200
_HEAD_ROWS = 2


class Menu(Dialog):
    """Commands, each with its key if it has one; the dialog closes with the chosen command."""

    def __init__(self, heading: str, commands: Sequence[tuple[Command, str]]) -> None:
        super().__init__(heading, "↑ ↓ choose · Enter do it · Esc close")
        self._commands = commands
        self._search = Field("", "", placeholder="type to search")
        self._listed = list(commands)
        self._at = 0
        self._top = 0
        self._filter()

    @property
    def _rows(self) -> int:
        return max(1, min(ROWS_MAX, self.app.size.height - 4 - _HEAD_ROWS - REASON_ROWS))

    def _filter(self) -> None:
        """List the commands that have all the words; one that is called just so, or begins so, stands first."""
        text = self._search.value.casefold().strip()

        def rank(pair: tuple[Command, str]) -> tuple[bool, bool]:
            label = pair[0].label.casefold()
            return label != text, not label.startswith(text)

        matching = (pair for pair in self._commands if all(word in pair[0].label.casefold() for word in text.split()))
        self._listed = sorted(matching, key=rank)
        self._top = 0
        # A search must not lead past the command that was meant to another one.
        self._at = 0 if text else next((at for at, pair in enumerate(self._listed) if not pair[0].refused), 0)

    def lines(self, columns: int) -> list[Line]:
        """Show the search, the commands around the chosen one, and why that is refused."""
        rows = self._rows
        self._top = max(self._at - rows + 1, min(self._top, self._at))
        lines: list[Line] = []
        for at, (command, key) in enumerate(self._listed[self._top : self._top + rows], self._top):
            right = ("not now ", "dim") if command.refused else (f"{key} ", "cyan")
            line = spread([(f" {command.label}", "dim" if command.refused else "")], [right], columns)
            lines.append(tuple((text, "reverse") for text, _ in line) if at == self._at else line)
        lines = lines or [((" No command has these words.", "dim"),)]
        lines += [()] * (rows - len(lines))
        reason = self._listed[self._at][0].refused if self._listed else None
        below: list[Line] = folded_lines(reason, columns, "bold") if reason else []
        if not below and (more := len(self._listed) - self._top - rows) > 0:
            below = [((f" ↓ {more} more", "dim"),)]
        below += [()] * (REASON_ROWS - len(below))
        return [clipped([(" ", ""), *self._search.spans(columns - 1, focused=True)], columns), (), *lines, *below]

    def press(self, key: str) -> None:
        """Move, choose, or edit the search."""
        step = {"down": 1, "tab": 1, "up": -1, "shift+tab": -1, "pagedown": self._rows, "pageup": -self._rows}.get(key)
        if key == "enter":
            self._choose(self._at)
        elif step:
            self._at = max(0, min(len(self._listed) - 1, self._at + step))
        elif len(key) == 1 or key == "space":
            self.paste(" " if key == "space" else key)
        else:
            self._search.press(key)
            self._filter()

    def paste(self, text: str) -> None:
        """Add to the search."""
        self._search.insert(text if len(text) == 1 else one_line(text, PASTE_CHARS_MAX))
        self._filter()

    def click(self, line: int) -> None:
        """Choose the command of a line."""
        if 0 <= line - _HEAD_ROWS < self._rows:
            self._choose(self._top + line - _HEAD_ROWS)

    def _choose(self, at: int) -> None:
        if at < len(self._listed):
            self._at = at
            if not self._listed[at][0].refused:
                self.close(self._listed[at][0])


class Help(Dialog):
    """The keys; ``lines_for`` formats them for a width."""

    def __init__(self, lines_for: Callable[[int], list[Line]]) -> None:
        super().__init__("Keys", "Esc close")
        self._lines_for = lines_for

    def lines(self, columns: int) -> list[Line]:
        """Show all keys."""
        return self._lines_for(columns)

    def press(self, key: str) -> None:
        """Close, or scroll on a small screen."""
        if key in ("q", "?", "enter"):
            self.close(None)
        elif step := {"down": 1, "j": 1, "up": -1, "k": -1, "space": self.view.size.height - 1}.get(key):
            self.scroll_lines(step)
