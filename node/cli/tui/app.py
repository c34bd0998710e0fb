"""The full screen: the list, one main pane and the bottom line, and the routing of keys between them."""

from __future__ import annotations

import asyncio
import importlib
import inspect
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from textual import events
from textual.app import App, ComposeResult
from textual.containers import Container
from textual.widget import Widget

from mesh.base.errors import MeshError
from node.cli.console import shown
from node.cli.tui import keys
from node.cli.tui.alerts import Alerts, window_title
from node.cli.tui.bar import bar_line
from node.cli.tui.client import NodeClient
from node.cli.tui.graph_view import GraphView
from node.cli.tui.inspector import fits, inspector_lines, overview_lines
from node.cli.tui.lines import Line, LinesView, clipped, folded
from node.cli.tui.messages import ClosePane, Notice, ShowPane
from node.cli.tui.navigation import Navigation
from node.cli.tui.options import Options
from node.cli.tui.sidebar import WIDTH_MAX, WIDTH_MIN, Sidebar
from node.cli.tui.state import INBOX_ARGS, FleetState, Row, run_poll, run_ready, run_watch
from node.cli.tui.tree import Entry, View, actions_of, entries, find_entry, key_of
from node.inbox.items.offers import is_only_dismissed

if TYPE_CHECKING:
    from node.cli.tui.actions import Actions
    from node.cli.tui.dialogs import Dialog
    from node.cli.tui.panes.pane import Act
    from node.cli.tui.preview import Preview

DRAW_S = 1.0
"""Shortest time between two drawings of the list that no key has caused."""
READ_S = 0.5
"""Time for which a request must have been on the screen before a key allows it, so that it is the one that was read."""
PREVIEW_WAIT_S = 0.15
"""Time for which the cursor rests on an entry before its conversation, picture or output is fetched."""
BESIDE_FROM = 100
"""Columns from which the list stays beside a pane; on a narrower screen the pane gets all of them."""
NOTICE_LINES_MAX = 4
LOW_ROWS = 10
"""Least height of the inspector below the graph, with its border and the line of hints."""
_CONTROL_NAMES = {
    "]": "right_square_bracket",
    "\\": "backslash",
    "^": "circumflex_accent",
    "_": "underscore",
    "space": "@",
}


class FleetApp(App[None], inherit_bindings=False):
    """The screen. Either the list has the keys and the main pane shows the inspector, or a pane has them.

    Args:
        client: Client of the node.
        state: The fleet for the first picture.
        read_options: Reads the settings; called again now and then, so that changes apply.
        folder: Current folder of the user.
        now: The clock, in seconds since 1970.

    Attributes:
        inputs: Number of keys, pastes and clicks so far; an unchanged one shows that the user waits for a result.
        pane: The widget that has the keys, or None.
        key_table: The keys.
        first: The kind of the pane that is open at the start, and its subject.
        looks_nearby: Whether machines on the LAN are offered for pairing.
        offered: Name of the last machine that was the only one on offer, not authenticated; or empty.
        wants_pairing: The screen was left in order to pair.
        wants_phone: It was left in order to pair a phone.
        greeting: The first notice.
    """

    TITLE = "hivemesh"
    ENABLE_COMMAND_PALETTE = False
    AUTO_FOCUS = None
    CSS = """
    Screen#_default { layout: horizontal; layers: base above; overflow: hidden; }
    #list { border-right: solid ansi_bright_black; height: 100%; }
    #main { width: 1fr; height: 100%; }
    #main > * { width: 100%; height: 100%; }
    #main > #graph { height: 1fr; }
    #inspector { padding: 0 1 1 1; }
    #graph { display: none; }
    #main.overview > #graph { display: block; }
    #main.overview > #inspector { border-top: solid ansi_bright_black; }
    #bar { dock: bottom; height: 1; }
    #notice { layer: above; dock: bottom; height: 1; margin-bottom: 1; background: $background; }
    """

    def __init__(
        self,
        client: NodeClient,
        state: FleetState,
        read_options: Callable[[], Options],
        folder: str,
        now: Callable[[], float] = time.time,
    ) -> None:
        super().__init__()
        self.theme, self.animation_level = "ansi-dark", "none"
        self.client, self.state, self.folder, self.options, self.view = client, state, folder, read_options(), View()
        self.sidebar, self.graph, self.inspector = Sidebar(), GraphView(), LinesView(id="inspector")
        self.pane: Widget | None = None
        self.inputs = 0
        self.key_table = keys.KEYS
        self.first: tuple[str, Row] | None = None
        self.looks_nearby = self.wants_pairing = self.wants_phone = False
        self.offered = self.greeting = ""
        self._nearby: list[str] = []
        self._read_options, self._now, self._alerts = read_options, now, Alerts(state)
        self._main, self._bar, self._notice_view = (
            Container(self.graph, self.inspector, id="main"),
            LinesView(id="bar"),
            LinesView(id="notice"),
        )
        self._navigation = Navigation(self.sidebar, self.view)
        self._opened: tuple[str, Entry | None] | None = None
        self._reopen: Callable[[], Awaitable[None]] | None = None
        """Opens the task or conversation again that the pane shows, or from which its diff was opened."""
        self._dialog: tuple[Dialog, Callable[[Any], object] | None] | None = None
        self._notice: Notice | None = None
        self._changed = asyncio.Event()
        self._after_prefix = self._details = self._inspector_hidden = self._overview = False
        self._list_hidden: bool | None = None
        self._list_width: int | None = None
        self._title = ""
        self._inspected: str | None = None
        self._expected: tuple[str, int] | None = None
        self._request: tuple[Row, float] | None = None
        self._previewed: str | None = None
        self._preview: Preview | None = None
        self._covered = 0
        """Rows of the inspector that lie below a notice; its padding takes the first line of that."""

    def compose(self) -> ComposeResult:
        """Lay out the three places."""
        yield from (self.sidebar, self._main, self._bar, self._notice_view)

    async def on_mount(self) -> None:
        """Draw the first picture, and keep it current."""
        self.draw()
        if self.greeting:
            self.tell(self.greeting)
        self._connect()
        self._follow_focus("focus")
        self.start(self._run_drawing)
        if self.first and self.first[0] == "terminal":
            self.expect(self.first[1]["terminal"], self.inputs)
        elif self.first:
            await self.on_show_pane(ShowPane(*self.first))

    def on_resize(self) -> None:
        """Fit the lines to the new size."""
        self.call_later(self.draw)

    # The node

    def start(self, work: Callable[[], Awaitable[None]], group: str = "default") -> None:
        """Run something in the background. It is given as a function, since a worker may be cancelled
        before it begins.
        """
        self.run_worker(work, group=group)

    def _connect(self) -> None:
        self.workers.cancel_group(self, "node")
        self.start(partial(run_watch, self.client, "fleet", {"all": True}, self._take_rows), "node")
        self.start(partial(run_watch, self.client, "inbox", INBOX_ARGS, self._take_inbox), "node")
        self.start(partial(run_poll, self.client, self.state, self._polled), "node")
        self.start(partial(run_ready, self.client, self.state, self.draw), "node")
        if self.looks_nearby:
            self.start(partial(run_watch, self.client, "pair.nearby", {}, self._take_nearby), "node")

    def _take_nearby(self, rows: list[Row] | None) -> None:
        self._nearby = [row["name"] for row in rows or ()]
        if self._nearby:  # A machine vanishes for a moment when the key is pressed there.
            self.offered = self._nearby[0] if len(self._nearby) == 1 else ""
        self._changed.set()

    def _take_rows(self, rows: list[Row] | None) -> None:
        if rows is None:
            self.state.gone_s = self.state.gone_s or self._now()
        else:
            self.state.rows, self.state.gone_s = rows, None
            self._alerts.see_rows(rows)
        self._changed.set()

    def _take_inbox(self, items: list[Row] | None) -> None:
        if items is not None:
            self.state.inbox = items
            self._alerts.see_inbox(items)
            self._changed.set()

    def _take_focused(self, rows: list[Row] | None) -> None:
        if rows is not None:
            self.view.focused = frozenset(map(key_of, rows))
            self._changed.set()

    def _polled(self) -> None:
        accent = self.options.accent
        with suppress(MeshError):
            self.options = self._read_options()
        if accent != self.options.accent:
            self.sidebar.refresh()

    def _follow_preview(self, entry: Entry | None) -> None:
        """Read only what the inspector shows."""
        if (key := entry.key if entry else None) != self._previewed:
            self._previewed, self._preview = key, None
            self.workers.cancel_group(self, "preview")
            if key is not None:
                self.call_after_refresh(self.start, partial(self._run_preview, key), "preview")

    async def _run_preview(self, key: str) -> None:
        await asyncio.sleep(PREVIEW_WAIT_S)
        from node.cli.tui.preview import Preview

        if key == self._previewed:
            preview = self._preview = Preview(self.client)
            await preview.run(lambda: self.sidebar.chosen if preview is self._preview else None, self._draw_inspector)

    def _preview_lines(self, columns: int, rows: int) -> list[Line]:
        return self._preview.lines(columns, rows - self._covered) if self._preview else []

    # Drawing

    async def _run_drawing(self) -> None:
        """Gather changes and draw them; without any, the times are drawn."""
        while True:
            await asyncio.sleep(DRAW_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(DRAW_S):
                    await self._changed.wait()
            self._changed.clear()
            self.draw()
            if self._alerts.rings(self.options):
                self.bell()
            if self._expected:
                self.call_later(self._enter_expected)

    @property
    def _hides_list(self) -> bool:
        return self.size.width < BESIDE_FROM if self._list_hidden is None else self._list_hidden

    @property
    def _columns(self) -> int:
        """Width of the list with its border; 0 while it is hidden, which it is only behind a pane."""
        return 0 if self.pane and self._hides_list else self._list_columns

    @property
    def _list_columns(self) -> int:
        wanted = max(
            WIDTH_MIN,
            min(WIDTH_MAX, self._list_width or self.options.list_width or max(32, (self.size.width - 80) * 2 // 3)),
        )
        return min(wanted, max(WIDTH_MIN, self.size.width - WIDTH_MIN))

    @property
    def pane_size(self) -> tuple[int, int]:
        """Columns and rows that a pane has or would get."""
        return max(1, self.size.width - (0 if self._hides_list else self._list_columns)), max(1, self.size.height - 1)

    @property
    def _shows_graph(self) -> bool:
        return self._overview and self.pane is None

    @property
    def list_keys(self) -> tuple[keys.Key, ...]:
        """The keys of the list, or of the overview while that stands in for it."""
        return keys.of_overview(self.key_table) if self._shows_graph else self.key_table

    @property
    def _low_rows(self) -> int:
        return min(max(LOW_ROWS, self.size.height // 3), self.size.height // 2)

    def draw(self) -> None:
        """Draw everything but the pane; only lines that have changed reach the terminal."""
        now_s, columns = self._now(), self.size.width if self._inspector_hidden and self.pane is None else self._columns
        listed = entries(self.state, self.view, now_s, self.options.keep_finished_s)
        if self._shows_graph:
            from node.cli.tui.overview import nodes_of, with_jobs

            self.sidebar.take(with_jobs(listed, self.state.jobs, self.view), active=True)
            self.graph.show(nodes_of(self.sidebar.entries), self.sidebar.cursor)
        else:
            self.sidebar.take(listed, active=self.pane is None)
            self.sidebar.draw(self.view, max(8, columns - 1), now_s)
        self.sidebar.display, self.sidebar.styles.width = bool(columns) and not self._shows_graph, columns
        self._main.set_class(self._shows_graph, "overview")
        self.inspector.display = self.pane is None and not (self._overview and self._inspector_hidden)
        self.inspector.styles.height = self._low_rows if self._overview else "100%"
        self._draw_inspector()
        self._draw_bottom()
        if (title := window_title(self.state.waiting())) != self._title:
            self._title = title
            self.write_title(title)

    def write_title(self, title: str) -> None:
        """Set the title of the terminal's window."""
        if self._driver is not None:
            self._driver.write(f"\x1b]2;{title}\x1b\\")

    def _draw_inspector(self) -> None:
        entry = self.sidebar.chosen
        size = (
            (self.size.width - 2, self._low_rows - 2)
            if self._overview
            else (max(1, self.size.width - self._columns) - 2, max(1, self.size.height - 1) - 1)
        )
        items = (
            self.state.items_of(entry.row) if entry and entry.kind in ("session", "task") and self.pane is None else []
        )
        if not items or self._inspector_hidden or not fits(items[0], *size):
            self._request = None
        elif self._request is None or any(self._request[0][name] != items[0][name] for name in ("id", "digest")):
            # One that appears behind a dialog has not been seen.
            self._request = None if self._dialog else (items[0], time.monotonic())
            self._inspected = None
        if self._inspected != self.sidebar.cursor:
            self._inspected = self.sidebar.cursor
            self.inspector.scroll_to(y=0, animate=False, immediate=True)
        has_preview = not (self.pane or self._details or self._overview or self._inspector_hidden)
        self._follow_preview(entry if has_preview and entry and entry.kind not in ("group", "item") else None)
        if self.pane is not None:
            return
        if entry is None or entry.kind == "group":
            self.inspector.show(overview_lines(entry, self.sidebar.entries, self.view, size[0], self.state))
            return
        preview = self._preview_lines if has_preview else None
        self.inspector.show(inspector_lines(entry, self.state, preview, size, self._now(), low=self._overview))

    def _draw_bottom(self) -> None:
        entry, columns = self.sidebar.chosen, self.size.width
        title = " ".join(filter(None, ("overview", self.view.described()))) if self._overview else "fleet"
        if self.pane is not None and self._opened is not None:
            kind, opened = self._opened
            entry = None if opened is None else entry or opened
            title = entry.name if entry and kind != "inbox" else kind
        self._bar.show(
            [bar_line(self.state, title, entry.row if entry else {}, self.options.prefix.name, columns, self._now())]
        )
        lines = [*self._offer_lines(columns), *self._notice_lines(entry, columns)]
        self._notice_view.display, self._notice_view.styles.height = bool(lines), len(lines)
        self._notice_view.show(lines)
        # A pane makes room, so that its keys and questions stay in sight; a terminal keeps its size.
        makes_room = self.pane is not None and self._opened is not None and self._opened[0] != "terminal"
        self._main.styles.padding = (0, 0, len(lines) * makes_room, 0)
        if (covered := max(0, len(lines) - 1)) != self._covered:
            self._covered = covered
            self._draw_inspector()

    def _offer_lines(self, columns: int) -> list[Line]:
        """Offer a nearby machine. Anybody can announce one, so the offer takes no keys and never covers a request."""
        if not self._nearby or self.pane or self._dialog or self._request or self._navigation.searching:
            return []
        more = f" (and {len(self._nearby) - 1} more)" * (len(self._nearby) > 1)
        text = f"{shown(self._nearby[0])}{more} is on this network. If it is yours, press A on both machines to pair."
        return [((f" {part}", "bold cyan"),) for part in folded(text, columns - 2)]

    def _notice_lines(self, entry: Entry | None, columns: int) -> list[Line]:
        if self._after_prefix:
            return [keys.hint_line(keys.PREFIX_HINTS, columns, prefixed=True)]
        if self._notice is not None:
            parts = folded(self._notice.text.replace("\n", " ")[: NOTICE_LINES_MAX * columns], columns - 2)
            if len(parts) > NOTICE_LINES_MAX:
                parts[NOTICE_LINES_MAX - 1 :] = [parts[NOTICE_LINES_MAX - 1] + "…"]
            return [((f" {part}", "bold red" if self._notice.error else "bold"),) for part in parts]
        if self.pane is not None or self._dialog is not None:
            return []
        if self._navigation.searching:
            return [
                clipped(
                    [
                        (" /", "bold"),
                        (self.view.search, ""),
                        (" ", "reverse"),
                        ("  Enter keeps it, Esc clears it", "dim"),
                    ],
                    columns,
                )
            ]
        is_held = self.state.held() == "HELD"
        dismisses = entry is not None and is_only_dismissed(entry.row)
        return [keys.list_hints(self._allowed(entry), columns, self.list_keys, is_held=is_held, dismisses=dismisses)]

    def _allowed(self, entry: Entry | None) -> list[str]:
        """List the actions of an entry that hints and help suggest: no yes to a dangerous call or a question, and no
        applying of a terminal's changes, of which it is not known whether it has any.
        """
        if entry is None or entry.kind in ("job", "group"):
            return ["show"] if entry and entry.kind == "job" else []
        left_out = ["apply", "undo"] if entry.row.get("terminal") else []
        left_out += [
            "allow"
            for item in self.state.items_of(entry.row)[:1]
            if item.get("dangerous") or item["kind"] == "question"
        ]
        return [one["do"] for one in actions_of(entry, self.state) if not one["refused"] and one["do"] not in left_out]

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice until the next key."""
        self._notice = Notice(text, error)
        self._draw_bottom()

    def on_notice(self, notice: Notice) -> None:
        """Show the notice of a pane."""
        self.tell(notice.text, error=notice.error)

    # The main pane

    async def open_pane(self, kind: str, entry: Entry | None = None) -> None:
        """Fill the main pane with the widget of a module of ``panes``, and give it the keys."""
        subject: Mapping[str, Any] | None = (
            {**entry.row, **({"subagent": entry.subagent["id"]} if entry.subagent else {})} if entry else None
        )
        if entry and kind == "inbox":
            subject = next(iter(self.state.items_of(entry.row)), None)
        await self._fill(kind, subject, (kind, entry))

    async def on_show_pane(self, wish: ShowPane) -> None:
        """Go from one pane to the next; the bottom line names the page that it belongs to."""
        if self._opened and self._opened[0] == "task":  # Between a task and its conversation, the entry stays.
            await self._fill(wish.kind, wish.subject, self._opened)
            return
        page = {"job": "jobs", "worker": "jobs", "conversation": "search"}.get(wish.kind, wish.kind)
        await self._fill(wish.kind, wish.subject, (page, None))

    async def _fill(self, kind: str, subject: Mapping[str, Any] | None, opened: tuple[str, Entry | None]) -> None:
        create, entry = (
            getattr(importlib.import_module(f"node.cli.tui.panes.{kind}"), f"{kind.capitalize()}Pane"),
            opened[1],
        )
        if kind in ("task", "worker", "conversation"):
            self._reopen = partial(self._fill, kind, subject, opened)
        elif kind != "diff" or self.pane is None:
            self._reopen = None
        await self._remove_pane()
        pane = self.pane = create(self.client, *([subject] if subject else []))
        self._opened = opened
        self.sidebar.cursor = entry.key if entry else self.sidebar.cursor
        self.draw()
        await self._main.mount(pane)
        self._main.screen.set_focus(
            next((one for one in pane.walk_children(Widget, with_self=True) if one.focusable), None)
        )

    async def _remove_pane(self) -> None:
        pane, self.pane = self.pane, None
        if pane is not None:
            await pane.remove()

    async def on_close_pane(self, wish: ClosePane | None = None) -> None:
        """Give the keys to the list, or go back from a diff. The pane is removed, so that nothing is sent for a picture
        that nobody sees.
        """
        if wish and self._reopen and self._opened and self._opened[0] == "diff":
            await self._reopen()
            return
        await self._remove_pane()
        self._follow_jobs()
        self.draw()

    def leave(self, entry: Entry) -> None:
        """Close the pane if it shows an entry."""
        if self._opened and self._opened[1] and self._opened[1].key == entry.key:
            self.call_later(self.on_close_pane)

    async def on_act(self, act: Act) -> None:
        """Do what a pane asks for with a session or task, whether the list shows it or not."""
        if act.do == "help":
            await self._press_help("")
        elif (entry := find_entry(self.state, act.subject)) is None:
            self.tell("no session or task in the fleet belongs to this", error=True)
        elif act.do == "actions":
            await self.actions.menu(entry)
        else:
            await self.actions.perform("show" if act.do == "open" and entry.kind == "task" else act.do, entry)

    async def enter(self, entry: Entry | None) -> None:
        """Go to the terminal of an entry, or else to the best view of it."""
        if entry is None:
            return
        allowed = {one["do"] for one in actions_of(entry, self.state) if not one["refused"]}
        if entry.kind == "job":
            self.show_job(entry.row["job"], entry.row["step"])
        elif entry.kind == "ready" and "diff" in allowed:
            await self.open_pane("diff", entry)
        elif "open" in allowed and entry.row.get("terminal"):
            await self.open_pane("terminal", entry)
        elif entry.status == "needs_you" and entry.kind != "subagent" and self.state.items_of(entry.row):
            await self.open_pane("inbox", entry)
        elif "show" in allowed:
            await self.actions.perform("show", entry)
        else:
            self.sidebar.cursor = entry.key
            await self.on_close_pane()

    def expect(self, key: str, inputs: int) -> None:
        """Show the terminal of a row as soon as it is listed, unless the user has gone on to something else since
        ``inputs``.
        """
        self._expected = key, inputs
        self.call_later(self._enter_expected)

    def show_task(self, task: Row, inputs: int) -> None:
        """Show the output of a new task, unless the user has gone on to something else since ``inputs``."""

        async def show() -> None:
            if inputs == self.inputs and not self._dialog:
                await self.open_pane("task", find_entry(self.state, task))
            else:
                self.tell(f"started on {task['name']}")
                self.draw()

        self.call_later(show)

    async def _enter_expected(self) -> None:
        if self._expected is None or self._expected[1] != self.inputs:
            self._expected = None
        elif (key := self._expected[0]) in map(key_of, self.state.rows):
            self.draw()
            if all(entry.key != key for entry in self.sidebar.entries):
                self._navigation.show_all()
            self.sidebar.cursor, self._expected, self._notice = key, None, None
            self.draw()
            if (entry := self.sidebar.chosen) is not None and entry.key == key:
                await self.open_pane("terminal", entry)

    def shown_request(self, entry: Entry) -> tuple[Row, bool] | None:
        """Return the inbox item of an entry if the inspector shows all of it now, and whether it has been there for
        READ_S.
        """
        if self._request is None or entry.key != self.sidebar.cursor or self.inspector.scroll_offset.y:
            return None
        return self._request[0], time.monotonic() - self._request[1] >= READ_S

    # Keys and mouse

    @cached_property
    def actions(self) -> Actions:
        """The actions; their dialogs are loaded after the first picture."""
        from node.cli.tui.actions import Actions

        return Actions(self)

    async def ask(self, dialog: Dialog, then: Callable[[Any], object] | None = None) -> None:
        """Show a dialog, unless one is open; if it is not cancelled, ``then`` is called with its result, and awaited if
        need be.
        """
        if self._dialog is None:
            self._dialog = dialog, then
            self._draw_bottom()
            await self.push_screen(dialog)

    async def on_event(self, event: events.Event) -> None:
        """Handle all input that is not a pane's here, in order, so that each later key goes where the earlier ones
        lead.
        """
        if not isinstance(event, (events.Key, events.MouseUp, events.Paste)) or event.is_forwarded:
            await super().on_event(event)
            return
        self.inputs += 1
        if self._notice is not None:
            self._notice = None
            self._draw_bottom()
        name = (
            ((event.is_printable and event.key != "space" and event.character) or event.key)
            if isinstance(event, events.Key)
            else ""
        )
        if self._dialog is not None:
            await self._give_to_dialog(event, name)
        elif isinstance(event, events.Paste) and self._navigation.searching:
            self._navigation.add_to_search(event.text)
        elif not (isinstance(event, events.Key) and await self._take_key(event, name)):
            await super().on_event(event)
            return
        self.draw()

    async def _give_to_dialog(self, event: events.Event, name: str) -> None:
        assert self._dialog is not None
        dialog, then = self._dialog
        dialog.take(event, name)
        if dialog.closed:
            self._dialog = None
            await self.pop_screen()
            if dialog.result is not None and then is not None and inspect.isawaitable(outcome := then(dialog.result)):
                await outcome

    async def _take_key(self, event: events.Key, name: str) -> bool:
        prefix = self.options.prefix
        letter = prefix.name.partition("-")[2]
        is_prefix = event.character == chr(prefix.code) or event.key in (
            f"ctrl+{letter}",
            f"ctrl+{_CONTROL_NAMES.get(letter)}",
        )
        after_prefix, self._after_prefix = self._after_prefix, is_prefix and not self._after_prefix
        if self._after_prefix:
            self._navigation.searching = False
        elif after_prefix and not is_prefix:
            await self._run(keys.PREFIXED.get(name), name)
        elif self.pane is not None:
            if is_prefix:  # It goes the way of all keys, so that it overtakes none.
                self._draw_bottom()
            return False
        elif self._navigation.searching:
            self._navigation.edit_search(name)
        else:
            await self._run(keys.in_list(name, self.list_keys), name)
        return True

    async def _run(self, command: str | None, key: str) -> None:
        """Carry out a command of the key table."""
        kind, _, word = (command or "").partition(":")
        entry = self.sidebar.chosen
        if kind == "page":
            await self.open_pane(word)
        elif kind == "do" or (kind == "menu" and (entry is None or entry.kind == "group")):
            await self.actions.perform(word, entry)
        elif kind in self._navigation.TARGETS:
            await self._go(self._navigation.target(kind, key), kind)
        elif hasattr(self._navigation, kind):
            getattr(self._navigation, kind)(key)
            self._follow_focus(kind)
        elif kind:
            await getattr(self, f"_press_{kind}")(key)

    async def _go(self, target: Entry | None, kind: str) -> None:
        if target is None and kind == "waiting" and self.state.inbox:
            await self.open_pane("inbox")
        elif target is None:
            self.tell(
                {"waiting": "nobody in the list needs you", "number": "no session in the list has that number"}.get(
                    kind, "no session is listed"
                )
            )
        else:
            await self.enter(target)

    def _follow_focus(self, kind: str) -> None:
        """Let the node select the rows of ``--focus``, since it has the budgets."""
        if kind in ("focus", "clear"):
            self.workers.cancel_group(self, "focus")
            self.view.focused = frozenset()
        if kind == "focus" and self.view.focus:
            self.start(
                partial(run_watch, self.client, "fleet", {"all": True, "focus": self.view.focus}, self._take_focused),
                "focus",
            )

    async def _press_enter(self, key: str) -> None:
        entry = self.sidebar.chosen
        if entry is not None and entry.kind == "group":
            self._navigation.fold(key)
        else:
            await self.enter(entry)

    async def _press_back(self, key: str) -> None:
        if self.view.filtered:
            await self._run("clear", key)
            return
        self._overview = False

    async def _press_tree(self, _: str) -> None:
        self._overview = False
        await self.on_close_pane()

    async def _press_overview(self, _: str) -> None:
        self._overview = True
        await self.on_close_pane()

    def _follow_jobs(self) -> None:
        if self._overview:
            from node.cli.tui.overview import run_jobs

            self.workers.cancel_group(self, "jobs")
            self.start(partial(run_jobs, self.client, self.state, lambda: self._shows_graph, self.draw), "jobs")

    async def _press_pan(self, key: str) -> None:
        self.graph.press(key.removeprefix("shift+"))

    async def _press_menu(self, _: str) -> None:
        assert self.sidebar.chosen is not None
        await self.actions.menu(self.sidebar.chosen)

    async def _press_new(self, _: str) -> None:
        await self.actions.new(self.sidebar.chosen)

    async def _press_run(self, _: str) -> None:
        await self.actions.run(self.sidebar.chosen)

    async def _press_delegate(self, _: str) -> None:
        await self.actions.delegate(self.sidebar.chosen)

    async def _press_details(self, _: str) -> None:
        self._details = not self._details

    async def _press_goal(self, _: str) -> None:
        await self.actions.goal(self.sidebar.chosen, self.sidebar.entries)

    def show_job(self, job: str, step: str = "", *, menu: bool = False) -> None:
        """Open the page of a job, at a step or at the list of actions."""
        self.post_message(ShowPane("job", {"job": job, "step": step, "menu": menu}))

    async def _press_inspector(self, _: str) -> None:
        self._inspector_hidden = not self._inspector_hidden

    async def _press_mode(self, _: str) -> None:
        await self.open_pane("gate")
        self.pane.ask_mode()  # type: ignore[union-attr]  # it is the gate's pane

    async def _press_close_all(self, _: str) -> None:
        await self.actions.close_all()

    async def _press_stop_all(self, _: str) -> None:
        await self.actions.stop_all()

    async def _press_resume_all(self, _: str) -> None:
        await self.actions.resume_all()

    async def _press_hold(self, _: str) -> None:
        await self.actions.hold()

    async def _press_sidebar(self, _: str) -> None:
        self._list_hidden = not self._hides_list
        if self.pane is None:
            self.tell(f"the list {'is hidden' if self._list_hidden else 'stays'} beside a pane")

    async def _press_width(self, key: str) -> None:
        self._list_hidden = False
        self._list_width = max(WIDTH_MIN, min(WIDTH_MAX, self._columns + (4 if key == ">" else -4)))

    async def _press_reconnect(self, _: str) -> None:
        self._connect()
        self._follow_preview(None)
        if self.pane is not None and self._opened is not None:
            await self.open_pane(self._opened[0], self._opened[1] and (self.sidebar.chosen or self._opened[1]))

    async def _press_help(self, _: str) -> None:
        from node.cli.tui.dialogs import Help

        name = type(self.pane).__name__.removesuffix("Pane").lower()
        pane = (f"In the {name} pane", getattr(self.pane, "HELP", ())) if self.pane else None
        prefix, allowed = self.options.prefix.name, [] if self.pane else self._allowed(self.sidebar.chosen)
        await self.ask(Help(lambda columns: keys.help_lines(prefix, pane, columns, self.list_keys, allowed)))

    async def _press_pair(self, _: str) -> None:
        if self.state.under_way:
            self.tell(f"the screen is still {self.state.under_way[0]}; add the machine afterwards")
            return
        self.wants_pairing = True
        self.exit()

    async def _press_phone(self, _: str) -> None:
        if self.state.under_way:
            self.tell(f"the screen is still {self.state.under_way[0]}; pair the phone afterwards")
            return
        self.wants_phone = True
        self.exit()

    async def _press_quit(self, _: str) -> None:
        if not self.state.under_way:
            self.exit()
            return
        from node.cli.tui.dialogs import Confirmation

        text = (
            f"The screen is still {' and '.join(sorted(set(self.state.under_way)))}; "
            "leaving interrupts that as Ctrl-C would. Leave?"
        )
        await self.ask(Confirmation("Leave", text), lambda _: self.exit())

    async def on_graph_view_clicked(self, click: GraphView.Clicked) -> None:
        """Choose a box; a click on the chosen one enters it, and the right button shows its actions."""
        again, self.sidebar.cursor, self._navigation.searching = self.sidebar.cursor == click.key, click.key, False
        self.draw()
        if again or click.menu:
            await self._run("menu" if click.menu else "enter", "")
            self.draw()

    async def on_sidebar_clicked(self, click: Sidebar.Clicked) -> None:
        """Enter what was clicked, or show its actions."""
        entry = next((entry for entry in self.sidebar.entries if entry.key == click.key), None)
        self._navigation.searching = False
        if entry is None:
            return
        if entry.kind == "group":
            self.view.folded ^= {entry.key}
        elif click.menu:
            self.sidebar.cursor = self.sidebar.cursor if self.pane else entry.key
            await self.actions.menu(entry)
        else:
            await self.enter(entry)
        self.draw()
