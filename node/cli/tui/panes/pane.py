"""Base of the main panes that show text: a title, views of lines, and a last line for keys, questions and typed
answers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar

from rich.text import Text
from textual import events
from textual.app import ComposeResult
from textual.message import Message
from textual.widget import Widget
from textual.widgets import Static

from mesh.base.errors import MeshError
from node.cli.console import shown
from node.cli.tui.client import RETRY_S, NodeClient
from node.cli.tui.dialogs import CANCEL, Field
from node.cli.tui.messages import ClosePane, Notice
from node.cli.tui.panes.line_view import BOLD, DIM, RED, Line, LineView

TROUBLE_CHARS_MAX = 300
"""Characters of the text above the content; the rest is cut off."""
TYPED_ROWS_MAX = 8
"""Rows of a typed answer; of a longer one, those around the cursor are shown."""
RETRY_S_MAX = 5.0
"""Longest pause before a failed reading is tried again."""
MOVE_KEYS = (("j k", "down, up"), ("PgDn PgUp", "a page down, up"), ("g G", "to the start, to the end"))
SEARCH_KEYS = (("/", "search"), ("n N", "next, previous match"))
CLOSE_KEYS = (("q Esc", "close"),)


@dataclass
class Act(Message):
    """Request to the screen to do something with a session or task.

    Attributes:
        do: An action of a row, ``actions`` for the menu of all, or ``help``.
        subject: Has ``node``, and ``session`` or ``task``.
    """

    do: str
    subject: dict[str, Any]


def explained(error: MeshError) -> str:
    """Format an error with its hint as one line."""
    return f"{error.message}; {error.hint}" if error.hint else error.message


def field_lines(fields: Iterable[tuple[str, object]]) -> list[Line]:
    """Format values behind their headings; empty ones are left out."""
    known = [(head, value) for head, value in fields if value not in (None, "", [])]
    width = max((len(head) for head, _ in known), default=0) + 2
    return [
        Line(", ".join(value) if isinstance(value, list) else str(value), head=f"{head:<{width}}")
        for head, value in known
    ]


class Pane(Widget, can_focus=True):
    """A main pane. Subclasses give ``views``, load in ``follow`` and act in ``press``."""

    HELP: ClassVar[Any] = ()
    """Pairs of keys and their meaning. Textual has a text of this name, for a help panel that is not used."""
    DEFAULT_CSS = """
    Pane { layout: vertical; width: 1fr; height: 1fr; }
    Pane > .title { height: 1; padding: 0 1; background: $panel; text-wrap: nowrap; text-overflow: ellipsis; }
    Pane > .trouble { height: auto; max-height: 4; padding: 0 1; display: none; }
    Pane > .keys { height: auto; max-height: 4; padding: 0 1; }
    Pane > .typed { height: auto; padding: 0 1; display: none; text-wrap: nowrap; text-overflow: clip; }
    Pane > .list { height: auto; max-height: 35%; }
    Pane > .detail { border-top: solid $panel-lighten-2; padding-left: 1; }
    Pane > .text { padding-left: 1; }
    """

    def __init__(self, client: NodeClient, *views: LineView) -> None:
        super().__init__()
        self.client, self.views = client, views
        parts = (Static(markup=False, classes=name) for name in ("title", "trouble", "keys", "typed"))
        self._title, self._trouble, self._keys, self._input = parts
        self._field = Field("", "")
        self._drawn: dict[Static, Text] = {}
        self._hint = self._sought = self._question = ""
        self._typed: Callable[[str], object] | None = None
        self._choices: Mapping[str, Callable[[], object]] = {}
        self._retry_s, self._is_closing = RETRY_S, False

    def compose(self) -> ComposeResult:
        """Yield the parts from top to bottom."""
        yield from (self._title, self._trouble, *self.views, self._keys, self._input)

    def on_mount(self) -> None:
        """Start to load."""
        self.draw()
        self.reload()

    def on_resize(self) -> None:
        """Fit tables to the new width."""
        self.call_after_refresh(self.draw)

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
                return

    async def follow(self) -> None:
        """Load the content and keep it current; ``set_trouble("")`` ends the display of an earlier error."""

    def draw(self) -> None:
        """Show the present state."""

    def press(self, key: str, event: events.Key) -> bool:
        """Act on a key, given as its character if it has one; False if it means nothing here."""
        return False

    def _update(self, part: Static, text: Text) -> None:
        if self._drawn.get(part) != text:
            self._drawn[part] = text.copy()
            part.update(text)

    def set_title(self, title: str, more: str = "") -> None:
        """Set the first line."""
        self._update(self._title, Text.assemble((shown(title), BOLD), "  ", shown(more)))

    def set_tabs(self, names: Sequence[str], chosen: str) -> None:
        """Show tabs in the first line."""
        self._update(
            self._title, Text("").join(Text(f" {name} ", "bold reverse" if name == chosen else "") for name in names)
        )

    def set_trouble(self, text: str) -> None:
        """Say above the content why it is not current; empty if it is."""
        self._update(self._trouble, Text.assemble((shown(text[:TROUBLE_CHARS_MAX]), RED)))
        self._trouble.display = bool(text)
        if not text:
            self._retry_s = RETRY_S

    def set_keys(self, hint: str) -> None:
        """Name the most useful keys in the last line, as many as fit; two spaces stand between them."""
        self._hint = hint
        while len(hint) > self.size.width - 2 and "  " in hint:
            hint = hint.rpartition("  ")[0]
        self._update(self._keys, Text.assemble((shown(self._question or hint), BOLD if self._question else DIM)))
        self._input.display = self._typed is not None
        rows = max(1, min(TYPED_ROWS_MAX, self.size.height // 2))
        lines = replace(self._field, rows=rows).lines(max(4, self.size.width - 2), rows, focused=True)
        self._update(self._input, Text("\n").join(Text.assemble(*line) for line in lines if line))

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a line until the next key."""
        self.app.post_message(Notice(text, error))

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run a request that changes something in the background. It goes on if the pane is closed."""
        self.app.run_worker(partial(self._tell_error, work))  # type: ignore[arg-type]  # it takes functions too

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
        self.set_keys(self._hint)

    def ask_key(self, question: str, choices: Mapping[str, Callable[[], object]]) -> None:
        """Ask for one key; any other cancels."""
        if not self.is_running:
            self.tell("nothing was done, because it needs your confirmation; try it again", error=True)
            return
        self._question, self._choices, self._typed = question, choices, None
        self.set_keys(self._hint)

    def end_question(self) -> None:
        """Take an open question away."""
        self._question, self._typed, self._choices = "", None, {}
        self.set_keys(self._hint)

    def on_paste(self, event: events.Paste) -> None:
        """Put pasted text into the typed line; it never acts as keys."""
        event.stop()
        if self._typed is not None:
            self._insert(" ".join(event.text.splitlines()))

    def _insert(self, text: str) -> None:
        if not self._field.insert(text):
            self.app.bell()
        self.set_keys(self._hint)

    def _type(self, key: str, typed: Callable[[str], object]) -> None:
        if key in ("enter", *CANCEL):
            self.end_question()
            if key == "enter":
                typed(self._field.value)
        elif len(key) == 1:
            self._insert(key)
        else:
            self._field.press(key)
            self.set_keys(self._hint)

    def on_key(self, event: events.Key) -> None:
        """Give a key to the open question, else to the subclass, else to the first view."""
        key = event.character if event.is_printable and event.character else event.key
        if self._is_closing:  # It was typed ahead for what comes after this pane.
            self.app.post_message(events.Key(event.key, event.character))
        elif self._typed is not None:
            self._type(key, self._typed)
        elif self._choices:
            chosen = self._choices.get(key)
            self.end_question()
            if chosen is not None:
                chosen()
        elif not (self.press(key, event) or self._common(key)):
            return
        event.stop()
        event.prevent_default()

    def _common(self, key: str) -> bool:
        if key in ("q", "escape"):
            self._is_closing = True
            self.app.post_message(ClosePane())
        elif key == "?":
            self.post_message(Act("help", {}))
        elif key == "/" and SEARCH_KEYS[0] in self.HELP:
            self.ask_text("search:", partial(self.search, step=1))
        elif key in ("n", "N") and SEARCH_KEYS[0] in self.HELP:
            self.search(self._sought, 1 if key == "n" else -1)
        elif self.views[0].navigate(key):
            self.moved()
        else:
            return False
        return True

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

    DETAIL_KEYS = (
        ("j k g G", "choose an entry"),
        ("Space b", "its text a page down, up"),
        ("J K", "its text a line down, up"),
    )

    def __init__(self, client: NodeClient) -> None:
        self.entries, self.detail = LineView(cursor=True, blanks=False, classes="list"), LineView(classes="detail")
        super().__init__(client, self.entries, self.detail)
        self._detailed: object = None

    def show_detail(self, entry: object, lines: Sequence[Line]) -> None:
        """Show an entry in full, from its top if it is another one than before."""
        if entry != self._detailed:
            self._detailed = entry
            self.detail.rewind()
        self.detail.show(lines)

    def press(self, key: str, event: events.Key) -> bool:
        """Scroll the entry."""
        return self.detail.navigate({" ": "pagedown", "b": "pageup", "J": "j", "K": "k"}.get(key, ""))

    def moved(self) -> None:
        """Show the newly chosen entry."""
        self.draw()
