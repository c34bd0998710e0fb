"""Base of the main panes that show text: a title, views of lines, and a last line for a question."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar

from rich.text import Text
from textual.app import ComposeResult
from textual.message import Message
from textual.widget import Widget
from textual.widgets import Static

from mesh.base.errors import MeshError, explained
from node.base.operations.unheard import unheard_note
from node.cli.console import counted, shown
from node.cli.table import Column, table_lines
from node.cli.tui import keys, lines
from node.cli.tui.client import RETRY_S, NodeClient
from node.cli.tui.dialogs import CANCEL, Field
from node.cli.tui.keys import Command, find_command
from node.cli.tui.messages import ClosePane, HintsChanged, Notice, ShowPane
from node.cli.tui.panes.line_view import BOLD, DIM, RED, Line, LineView

TROUBLE_CHARS_MAX = 300
"""Characters of the text above the content; the rest is cut off."""
TYPED_ROWS_MAX = 8
"""Rows of a typed answer; of a longer one, those around the cursor are shown."""
RETRY_S_MAX = 5.0
"""Longest pause before a failed reading is tried again."""


@dataclass
class Act(Message):
    """Request to the screen to do something with a session or task.

    Attributes:
        do: An action of a row.
        subject: Has ``node``, and ``session`` or ``task``.
    """

    do: str
    subject: dict[str, Any]


def field_lines(fields: Iterable[tuple[str, object]]) -> list[Line]:
    """Format values behind their headings; empty ones are left out."""
    known = [(head, value) for head, value in fields if value not in (None, "", [])]
    width = max((len(head) for head, _ in known), default=0) + 2
    return [
        Line(", ".join(value) if isinstance(value, list) else str(value), head=f"{head:<{width}}")
        for head, value in known
    ]


class Pane(Widget, can_focus=True):
    """A main pane. Subclasses give ``views``, load in ``follow`` and list what can be done in ``commands``.

    Attributes:
        machine_name: Names the machine of a row, with its suffix where two have one name.
        with_usual_project: Gives a row the one name that stands for all clones of its repository.
    """

    READ_S: ClassVar[float] = 0
    """Time after which :meth:`follow` is called again; 0 for never."""
    HINTED: ClassVar[tuple[str, ...]] = ()
    """Commands of the screen, and of the session or task that the pane is about, which the hints name too."""
    DEFAULT_CSS = """
    Pane { layout: vertical; width: 1fr; height: 1fr; }
    Pane > .title { height: 1; padding: 0 1; background: $panel; text-wrap: nowrap; text-overflow: ellipsis; }
    Pane > .trouble { height: auto; max-height: 4; padding: 0 1; display: none; }
    Pane > .question { height: auto; max-height: 4; padding: 0 1; display: none; }
    Pane > .typed { height: auto; padding: 0 1; display: none; text-wrap: nowrap; text-overflow: clip; }
    Pane > .list { height: auto; max-height: 35%; }
    Pane > .detail { border-top: solid $panel-lighten-2; padding-left: 1; }
    Pane > .text { padding-left: 1; }
    """

    def __init__(self, client: NodeClient, *views: LineView) -> None:
        super().__init__()
        self.client, self.views = client, views
        parts = (Static(markup=False, classes=name) for name in ("title", "trouble", "question", "typed"))
        self._title, self._trouble, self._asked, self._input = parts
        self._field = Field("", "")
        self._drawn: dict[Static, Text] = {}
        self._sought = self._question = ""
        self._typed: Callable[[str], object] | None = None
        self._choices: Mapping[str, Callable[[], object]] = {}
        self._retry_s = RETRY_S
        self.unheard_note = unheard_note
        self.machine_name: Callable[[Mapping[str, Any]], str] = lambda row: str(row["name"])
        self.with_usual_project: Callable[[Any], Any] = lambda row: row

    def compose(self) -> ComposeResult:
        """Yield the parts from top to bottom."""
        yield from (self._title, self._trouble, *self.views, self._asked, self._input)

    def on_mount(self) -> None:
        """Start to load."""
        self.draw()
        self.reload()

    def on_resize(self) -> None:
        """Fit tables to the new width."""
        self.call_after_refresh(self.draw)
        self._draw_question()

    def reload(self) -> None:
        """Run ``follow`` from its start, and again after each error."""
        if self.is_running:
            self.run_worker(self._keep_following, group="follow", exclusive=True)  # type: ignore[arg-type]  # it takes functions too

    async def _keep_following(self) -> None:
        while True:
            try:
                await self.follow()
            except MeshError as error:
                self.set_trouble(explained(error))
                await asyncio.sleep(self._retry_s)
                self._retry_s = min(RETRY_S_MAX, 1.5 * self._retry_s)
            else:
                if not self.READ_S:
                    return
                await asyncio.sleep(self.READ_S)

    async def follow(self) -> None:
        """Load the content and keep it current; ``set_trouble("")`` ends the display of an earlier error."""

    def draw(self) -> None:
        """Show the present state."""

    def commands(self) -> Iterator[Command]:
        """Yield what can be done now, the most useful first."""
        yield from ()

    @property
    def about(self) -> Mapping[str, Any] | None:
        """The session or task whose actions apply in this pane, with its ``node``."""
        return None

    @property
    def is_unsaved(self) -> bool:
        """True if the pane has changes that leaving it would lose."""
        return False

    def uncovered(self, covered_s: float) -> None:
        """Note that a dialog has closed, which had covered the pane since a time."""

    def _hints_changed(self) -> None:
        if self.is_running:
            self.app.post_message(HintsChanged())

    def _update(self, part: Static, text: Text) -> None:
        if self._drawn.get(part) != text:
            self._drawn[part] = text.copy()
            part.update(text)

    def set_title(self, title: str, more: str = "") -> None:
        """Set the first line. Each drawing does, so the hints follow it."""
        self._hints_changed()
        self._update(self._title, Text.assemble((shown(title), BOLD), "  ", shown(more)))

    def set_tabs(self, names: Sequence[str], chosen: str) -> None:
        """Show tabs in the first line."""
        self._hints_changed()
        self._update(
            self._title, Text("").join(Text(f" {name} ", "bold reverse" if name == chosen else "") for name in names)
        )

    def set_trouble(self, text: str) -> None:
        """Say above the content why it is not current; empty if it is."""
        self._update(self._trouble, Text.assemble((shown(text[:TROUBLE_CHARS_MAX]), RED)))
        self._trouble.display = bool(text)
        if not text:
            self._retry_s = RETRY_S

    def hint_line(self, outer: Sequence[Command], columns: int) -> lines.Line:
        """Format the hints, given the commands of the screen."""
        if self._question:
            return keys.fitted_hints([("Enter", "done")] if self._typed else [], [("Esc", "cancel")], columns)
        hinted = [command for name in self.HINTED if (command := find_command(outer, name))]
        commands = sorted([*self.commands(), *hinted], key=lambda command: command.name == "search")
        return keys.hint_line(commands, ("Esc", "back"), columns, keys.NAMES)

    def _draw_question(self) -> None:
        self._update(self._asked, Text.assemble((shown(self._question), BOLD)))
        self._asked.display = bool(self._question)
        self._input.display = self._typed is not None
        rows = max(1, min(TYPED_ROWS_MAX, self.size.height // 2))
        typed = replace(self._field, rows=rows).lines(max(4, self.size.width - 2), rows, focused=True)
        self._update(self._input, Text("\n").join(Text.assemble(*line) for line in typed if line))
        self._hints_changed()

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice."""
        self.app.post_message(Notice(text, error))

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run a request that changes something in the background. It goes on if the pane is closed."""
        self.app.run_worker(partial(self._tell_error, work))  # type: ignore[arg-type]  # it takes functions too

    def opener(self, kind: str, subject: dict[str, Any]) -> Callable[[], object]:
        """Return what a command runs to open another pane."""
        return partial(self.post_message, ShowPane(kind, subject))

    def start_reading(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run a request in the background that ends with the pane."""
        self.run_worker(partial(self._tell_error, work))  # type: ignore[arg-type]  # it takes functions too

    async def _tell_error(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except MeshError as error:
            self.tell(explained(error), error=True)

    def ask_text(self, question: str, typed: Callable[[str], object], text: str = "") -> None:
        """Ask for a line; Enter passes it on and Esc cancels."""
        self._question, self._typed, self._field = question, typed, Field("", "", text)
        self._draw_question()

    def ask_key(self, question: str, choices: Mapping[str, Callable[[], object]]) -> None:
        """Ask for one key; any other cancels."""
        if not self.is_running:
            self.tell("nothing was done, because it needs your confirmation; try it again", error=True)
            return
        self._question, self._choices, self._typed = question, choices, None
        self._draw_question()

    def confirm(self, question: str, then: Callable[[], object], key: str = "y") -> None:
        """Ask for a yes. What ``y`` has begun is confirmed by Enter, so that a held key does not do both."""
        self.ask_key(f"{question} {keys.spelled(key)} yes", {key: then})

    def end_question(self) -> None:
        """Take an open question away."""
        self._question, self._typed, self._choices = "", None, {}
        self._draw_question()

    def paste(self, text: str) -> None:
        """Put pasted text into the typed line; it never acts as keys."""
        if self._typed is not None:
            self._insert(" ".join(text.splitlines()))

    def _insert(self, text: str) -> None:
        if not self._field.insert(text):
            self.app.bell()
        self._draw_question()

    def _type(self, key: str, typed: Callable[[str], object]) -> None:
        if key in ("enter", *CANCEL):
            self.end_question()
            if key == "enter":
                typed(self._field.value)
        elif len(key) == 1:
            self._insert(key)
        else:
            self._field.press(key)
            self._draw_question()

    def take_key(self, key: str, pressed_s: float) -> bool:
        """Give a key to the open question, else to its command, else to the first view; False if none wants it."""
        name = keys.NAMES.get(key, "")
        if self._typed is not None:
            self._type(" " if key == "space" else key, self._typed)
        elif self._choices:
            self._choose(key)
        elif command := self.command_for("back" if name == "quit" else name, pressed_s):
            if command.refused:
                self.tell(command.refused, error=True)
            else:
                command.run()
        else:
            return self.navigate(name)
        return True

    def _choose(self, key: str) -> None:
        chosen = self._choices.get(key)
        # Words that were typed ahead for a reason, up to their Enter, must not become commands.
        if chosen is None and "enter" in self._choices and key not in CANCEL:
            return
        self.end_question()
        if chosen is not None:
            chosen()

    def command_for(self, name: str, pressed_s: float) -> Command | None:
        """Return the command of a key that was pressed at a time."""
        return find_command(self.commands(), name)

    def navigate(self, name: str) -> bool:
        """Act on a key that moves; False for any other."""
        if is_moved := self.views[0].navigate(name):
            self.moved()
        return is_moved

    def table(
        self,
        heads: Sequence[Column | str],
        cells: Sequence[Sequence[object]],
        items: Iterable[Hashable],
        styles: Sequence[str] = (),
    ) -> list[Line]:
        """Format a table as wide as the list; each row stands for one of ``items``."""
        head, *texts = table_lines(heads, cells, columns=self.views[0].columns)
        rows = zip(texts, styles or [""] * len(texts), items, strict=True)
        lines = [Line(text, style, item=item, one_row=True) for text, style, item in rows]
        return [Line(head, DIM, one_row=True), *lines]

    def search_commands(self) -> Iterator[Command]:
        """Yield the commands that search the first view."""
        yield Command(
            "search", "Search here", partial(self.ask_text, "search:", partial(self.search, step=1)), "search"
        )
        if self._sought:
            yield Command("forward", "Next hit", partial(self.search, self._sought, 1), "hit", keys="] [")
            yield Command("backward", "Previous hit", partial(self.search, self._sought, -1))

    def save_commands(self, count: int, save: Callable[[], Awaitable[None]]) -> Iterator[Command]:
        """Yield the command that saves some changes, and the question on the way back."""
        yield Command("save", "Save", partial(self.start, save), "save" if count else "")
        if count:
            ways: dict[str, Callable[[], object]] = {
                "y": partial(self.start, save),
                "n": partial(self.post_message, ClosePane()),
            }
            yield Command(
                "back", "", partial(self.ask_key, f"Save {counted(count, 'change')}? y save  n discard", ways)
            )

    def tab_commands(self, tabs: Sequence[str], chosen: str, go: Callable[[str], object]) -> Iterator[Command]:
        """Yield the commands that change the tab."""
        at = tabs.index(chosen)
        following = tabs[(at + 1) % len(tabs)]
        yield Command("tab", f"Go to {following}", partial(go, following), following)
        yield Command("right", "", partial(go, following))
        for name in ("shift+tab", "left"):
            yield Command(name, "", partial(go, tabs[at - 1]))

    def search(self, words: str, step: int) -> None:
        """Go to the next (1) or previous (-1) place of a text."""
        self._sought = words
        if not self.views[0].find(words, step):
            self.tell(f"not found: {words}")
        self.moved()

    def on_line_view_moved(self, event: LineView.Moved) -> None:
        """Follow a click."""
        event.stop()
        self.end_question()
        self.moved()

    def moved(self) -> None:
        """React to a move of the user in the first view."""


class ListPane(Pane):
    """A pane with a list, and below it the chosen entry in full."""

    def __init__(self, client: NodeClient) -> None:
        self.entries, self.detail = LineView(cursor=True, blanks=False, classes="list"), LineView(classes="detail")
        super().__init__(client, self.entries, self.detail)
        self._detailed: object = None

    def show_detail(self, entry: object, lines: Sequence[Line]) -> None:
        """Show an entry in full, from its top if it is another one than before."""
        if entry != self._detailed:
            self._detailed = entry
            self.detail.rewind()
            self.call_after_refresh(self._hints_changed)  # Only then is it known whether all of it fits.
        self.detail.show(lines)

    def navigate(self, name: str) -> bool:
        """Page through the entry if it is too long for its place, and else through the list."""
        if name == "more" or (name in ("pagedown", "pageup") and self.detail.max_scroll_y):
            return self.detail.navigate(name)
        return super().navigate(name)

    def more_command(self) -> Command:
        """Return the command that pages through the entry, which the hints name while there is more of it."""
        has_more = self.detail.virtual_size.height > self.detail.size.height + round(self.detail.scroll_y)
        return Command(
            "more", "", partial(self.detail.navigate, "more"), "more" if has_more and self.detail.display else ""
        )

    def moved(self) -> None:
        """Show the newly chosen entry."""
        self.draw()
