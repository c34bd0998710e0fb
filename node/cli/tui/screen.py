"""The full screen: the list, one main pane, the hints and the bottom line."""

from __future__ import annotations

import asyncio
import importlib
import inspect
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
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
from node.cli.tui.answers import ListAsker
from node.cli.tui.bar import bar_line
from node.cli.tui.client import NodeClient
from node.cli.tui.graph_view import GraphView
from node.cli.tui.inspector import fits, inspector_lines, overview_lines
from node.cli.tui.layout import Layout, low_rows
from node.cli.tui.lines import Line, LinesView, folded
from node.cli.tui.messages import ClosePane, HintsChanged, Notice, ShowPane
from node.cli.tui.notices import Notices
from node.cli.tui.options import Options
from node.cli.tui.sidebar import WIDTH_MAX, WIDTH_MIN, Navigation, Sidebar
from node.cli.tui.state import INBOX_ARGS, FleetState, Row, run_poll, run_ready, run_watch
from node.cli.tui.tree import Entry, View, actions_of, entries, find_entry, key_of

if TYPE_CHECKING:
    from node.base import replies
    from node.cli.tui.actions import Actions
    from node.cli.tui.dialogs import Dialog
    from node.cli.tui.panes.pane import Act, Pane
    from node.cli.tui.preview import Preview

PREVIEW_WAIT_S = 0.15
"""Time for which the cursor rests on an entry before its conversation, picture or output is fetched."""
_TITLES = {"gate": "decisions", "knowledge": "lessons"}
"""Words of the bottom line for the panes that the menu calls by another name than their module's."""


async def finished(outcome: object) -> None:
    """Wait for the outcome of a call, if it is one to wait for."""
    if inspect.isawaitable(outcome):
        await outcome


class FleetScreen(App[None], inherit_bindings=False):
    """The screen. Either the list has the keys and the main pane shows the inspector, or a pane has them.
    ``FleetApp`` starts it and gives it its input.

    Args:
        client: Client of the node.
        state: The fleet for the first picture.
        read_options: Reads the settings; called again now and then, so that changes apply.
        folder: Current folder of the user.
        now: The clock, in seconds since 1970.

    Attributes:
        inputs: Number of keys, pastes and clicks so far; an unchanged one shows that the user waits for a result.
        pane: The widget that has the keys, or None.
        page: The same, unless it is a terminal.
        after_prefix: The last key was the prefix.
        dialog: The open dialog, which gets all keys.
        key_table: The keys of the list.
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
        self.page: Pane | None = None
        self.inputs = 0
        self.key_table: Mapping[str, str] = keys.NAMES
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
        self.navigation = Navigation(self.sidebar, self.view)
        self.parts = Layout()
        self.notices = Notices()
        self.after_prefix = False
        self.dialog: Dialog | None = None
        self._then: Callable[[Any], object] | None = None
        self._pushed: Awaitable[None] | None = None
        self._covered_s = 0.0
        self.asker = ListAsker(self, client, self.inspector)
        self._opened: tuple[str, Entry | None] | None = None
        self._reopen: Callable[[], Awaitable[None]] | None = None
        """Opens the task or conversation again that the pane shows, or from which its diff was opened."""
        self._changed = asyncio.Event()
        self._title = ""
        self._inspected: str | None = None
        self._expected: tuple[str, int] | None = None
        self._previewed: str | None = None
        self._preview: Preview | None = None
        self._covered = 0
        """Rows of the inspector that lie below a notice; its padding takes the line of hints."""

    def compose(self) -> ComposeResult:
        """Lay out the three places."""
        yield from (self.sidebar, self._main, self._bar, self._notice_view)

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
            self.start(partial(run_watch, self.client, "machine.pair.nearby", {}, self._take_nearby), "node")

    def _take_nearby(self, rows: list[Row] | None) -> None:
        self._nearby = [row["name"] for row in rows or ()]
        if self._nearby:  # A machine vanishes for a moment when the key is pressed there.
            self.offered = self._nearby[0] if len(self._nearby) == 1 else ""
        self._changed.set()

    def _take_rows(self, rows: list[replies.Session] | None) -> None:
        if rows is None:
            self.state.gone_s = self.state.gone_s or self._now()
        else:
            self.state.rows, self.state.gone_s = rows, None
            self._alerts.see_rows(rows)
        self._changed.set()

    def _take_inbox(self, items: list[replies.InboxItem] | None) -> None:
        if items is not None:
            self.state.inbox = items
            self._alerts.see_inbox(items)
            self._changed.set()

    def _take_focused(self, rows: list[replies.Session] | None) -> None:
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
        return self._preview.lines(columns, rows) if self._preview else []

    # Drawing

    @property
    def _columns(self) -> int:
        """Width of the list with its border; 0 while it is hidden, which it is only behind a pane."""
        if self.pane and self.parts.hides_list(self.size.width):
            return 0
        return self.parts.list_columns(self.size.width, self.options.list_width)

    @property
    def pane_size(self) -> tuple[int, int]:
        """Columns and rows that a pane has or would get."""
        width = self.size.width
        beside = 0 if self.parts.hides_list(width) else self.parts.list_columns(width, self.options.list_width)
        return max(1, width - beside), max(1, self.size.height - 1)

    @property
    def _shows_graph(self) -> bool:
        return self.parts.overview and self.pane is None

    def draw(self) -> None:
        """Draw everything but the pane; only lines that have changed reach the terminal."""
        parts = self.parts
        now_s = self._now()
        columns = self.size.width if parts.inspector_hidden and self.pane is None else self._columns
        listed = entries(self.state, self.view, now_s, self.options.keep_finished_s)
        if self._shows_graph:
            from node.cli.tui.overview import nodes_of, with_jobs

            jobs = [self.state.with_usual_project(job) for job in self.state.jobs]
            self.sidebar.take(with_jobs(listed, jobs, self.view), active=True)
            self.graph.show(nodes_of(self.sidebar.entries), self.sidebar.cursor)
        else:
            self.sidebar.take(listed, active=self.pane is None)
            # A digit alone takes a choice, so sessions show their numbers only where the prefix comes first.
            is_numbered = self.after_prefix or (self.pane is not None and self.page is None)
            self.sidebar.draw(self.view, max(8, columns - 1), now_s, is_numbered=is_numbered)
        self.sidebar.display, self.sidebar.styles.width = bool(columns) and not self._shows_graph, columns
        self._main.set_class(self._shows_graph, "overview")
        self.inspector.display = self.pane is None and not (parts.overview and parts.inspector_hidden)
        self.inspector.styles.height = low_rows(self.size.height) if parts.overview else "100%"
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
        parts = self.parts
        if parts.overview:
            size = self.size.width - 2, low_rows(self.size.height) - 2 - self._covered
        else:
            size = max(1, self.size.width - self._columns) - 2, max(1, self.size.height - 1) - 1 - self._covered
        is_shown = self.pane is None and not parts.inspector_hidden
        items = (
            self.state.items_of(entry.row) if is_shown and entry and entry.kind in ("session", "task", "item") else []
        )
        item = items[0] if items else None
        is_new = self.asker.show(item, is_whole=item is not None and fits(item, *size))
        if is_new or self._inspected != self.sidebar.cursor:
            self._inspected = self.sidebar.cursor
            self.inspector.scroll_to(y=0, animate=False, immediate=True)
        has_preview = is_shown and not (parts.details or parts.overview)
        self._follow_preview(entry if has_preview and entry and entry.kind not in ("group", "item") else None)
        if self.pane is not None:
            return
        if entry is None or entry.kind == "group":
            self.inspector.show(overview_lines(entry, self.sidebar.entries, self.view, size[0], self.state))
            return
        preview = self._preview_lines if has_preview else None
        self.inspector.show(inspector_lines(entry, self.state, preview, size, self._now(), low=parts.overview))

    def _draw_bottom(self) -> None:
        entry, columns = self.sidebar.chosen, self.size.width
        title = " ".join(filter(None, ("overview", self.view.described()))) if self.parts.overview else "fleet"
        if self.pane is not None and self._opened is not None:
            kind, opened = self._opened
            entry = None if opened is None else entry or opened
            title = entry.name if entry and kind != "inbox" else _TITLES.get(kind, kind)
        row = entry.row if entry else {}
        in_terminal = self.pane is not None and self.page is None
        prefix = self.options.prefix.name
        self._bar.show([bar_line(self.state, title, row, prefix, columns, self._now(), in_terminal=in_terminal)])
        lines = [*self._offer_lines(columns), *self.notices.lines(columns), *self.hints(columns)]
        self._notice_view.display, self._notice_view.styles.height = bool(lines), len(lines)
        self._notice_view.show(lines)
        # A pane makes room, so that its questions stay in sight; a terminal keeps its size.
        self._main.styles.padding = (0, 0, len(lines) if self.page else 0, 0)
        if (covered := max(0, len(lines) - 1)) != self._covered:
            self._covered = covered
            self._draw_inspector()

    def hints(self, columns: int) -> list[Line]:
        """Format the line of hints, which the app knows."""
        return []

    def _offer_lines(self, columns: int) -> list[Line]:
        """Offer a nearby machine. Anybody can announce one, so the offer takes no keys and never covers a request."""
        if not self._nearby or self.pane or self.dialog or self.asker.answers.item or self.navigation.searching:
            return []
        more = f" (and {len(self._nearby) - 1} more)" * (len(self._nearby) > 1)
        text = f"{shown(self._nearby[0])}{more} is on this network. If it is yours, press A on both machines to pair."
        return [((f" {part}", "bold cyan"),) for part in folded(text, columns - 2)]

    def tell(self, text: str, *, error: bool = False) -> None:
        """Show a notice until it fades, or until the next key."""
        notice = Notice(text, error)
        self.set_timer(self.notices.add(notice), partial(self._fade, notice))
        self._draw_bottom()

    def _fade(self, notice: Notice | None) -> None:
        if notice is not None and notice is self.notices.shown:
            self.notices.shown = None
            self._draw_bottom()

    def on_hints_changed(self, _: HintsChanged) -> None:
        """Draw the hints of the pane."""
        self._draw_bottom()

    def on_notice(self, notice: Notice) -> None:
        """Show the notice of a pane."""
        self.tell(notice.text, error=notice.error)

    # The main pane

    async def open_pane(self, kind: str, entry: Entry | None = None) -> None:
        """Fill the main pane with the widget of a module of ``panes``, and give it the keys."""
        if self._keeps_unsaved():
            return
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
        if kind != "terminal":
            self.page = pane
            pane.machine_name = self.state.machine_name
            pane.unheard_note = self.state.unheard_note
            pane.with_usual_project = self.state.with_usual_project
        self._opened = opened
        self.sidebar.cursor = entry.key if entry else self.sidebar.cursor
        self.draw()
        await self._main.mount(pane)
        self._main.screen.set_focus(
            next((one for one in pane.walk_children(Widget, with_self=True) if one.focusable), None)
        )

    async def _remove_pane(self) -> None:
        pane = self.pane
        self.pane = self.page = None
        if pane is not None:
            await pane.remove()

    def _keeps_unsaved(self) -> bool:
        if is_unsaved := self.page is not None and self.page.is_unsaved:
            self.tell("first save your changes with Ctrl-s, or go back with Esc", error=True)
        return is_unsaved

    async def on_close_pane(self, _: ClosePane | None = None) -> None:
        """Give the keys to the list. The pane is removed, so that nothing is sent for a picture that nobody sees."""
        await self._remove_pane()
        if self.parts.overview:
            from node.cli.tui.overview import run_jobs

            self.workers.cancel_group(self, "jobs")
            self.start(partial(run_jobs, self.client, self.state, lambda: self._shows_graph, self.draw), "jobs")
        self.draw()

    async def go_back(self) -> None:
        """Go from a diff to where it was opened, and from any other pane to the list."""
        if self._reopen and self._opened and self._opened[0] == "diff":
            await self._reopen()
        else:
            await self.on_close_pane()

    def leave(self, entry: Entry) -> None:
        """Close the pane if it shows an entry."""
        if self._opened and self._opened[1] and self._opened[1].key == entry.key:
            self.call_later(self.on_close_pane)

    async def on_act(self, act: Act) -> None:
        """Do what a pane asks for with a session or task, whether the list shows it or not."""
        if (entry := find_entry(self.state, act.subject)) is None:
            self.tell("no session or task in the fleet belongs to this", error=True)
        else:
            await self.actions.perform("show" if act.do == "open" and entry.kind == "task" else act.do, entry)

    async def enter(self, entry: Entry | None) -> None:
        """Go to the terminal of an entry, or else to the best view of it."""
        if entry is None:
            return
        allowed = {one["do"] for one in actions_of(entry, self.state) if not one["refused"]}
        if entry.kind == "job":
            self.show_job(entry.other["job"], entry.other["step"])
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

    def show_task(self, task: replies.Task, inputs: int) -> None:
        """Show the output of a new task, unless the user has gone on to something else since ``inputs``."""

        async def show() -> None:
            if inputs == self.inputs and not self.dialog:
                await self.open_pane("task", find_entry(self.state, task))
            else:
                self.tell(f"started on {self.state.machine_name(task)}")
                self.draw()

        self.call_later(show)

    async def _enter_expected(self) -> None:
        if self._expected is None or self._expected[1] != self.inputs:
            self._expected = None
        elif (key := self._expected[0]) in map(key_of, self.state.rows):
            self.draw()
            if all(entry.key != key for entry in self.sidebar.entries):
                self.navigation.show_all()
            self.sidebar.cursor, self._expected, self.notices.shown = key, None, None
            self.draw()
            if (entry := self.sidebar.chosen) is not None and entry.key == key:
                await self.open_pane("terminal", entry)

    def show_job(self, job: str, step: str = "") -> None:
        """Open the page of a job, at a step."""
        self.post_message(ShowPane("job", {"job": job, "step": step}))

    # Dialogs

    @cached_property
    def actions(self) -> Actions:
        """The actions; their dialogs are loaded after the first picture."""
        from node.cli.tui.actions import Actions

        return Actions(self)

    def ask_nowait(self, dialog: Dialog, then: Callable[[Any], object] | None = None) -> bool:
        """Show a dialog; False if one is open. Unless it is cancelled, ``then`` is called with its result."""
        if self.dialog is not None:
            return False
        self.dialog = dialog
        self._then = then
        self._covered_s = time.monotonic()
        self._pushed = self.push_screen(dialog)
        self._draw_bottom()
        return True

    async def ask(self, dialog: Dialog, then: Callable[[Any], object] | None = None) -> None:
        """Show a dialog, unless one is open."""
        self.ask_nowait(dialog, then)

    async def give_to_dialog(self, event: events.Event, key: str) -> None:
        """Let the open dialog act on an input, and close it if it is over."""
        assert self.dialog is not None
        dialog = self.dialog
        await finished(self._pushed)
        dialog.take(event, key)
        if not dialog.closed:
            return
        then = self._then
        self.dialog = None
        await self.pop_screen()
        # A request that came behind the dialog has not been seen.
        self.asker.answers.begin_again(self._covered_s)
        if self.page is not None:
            self.page.uncovered(self._covered_s)
        if dialog.result is not None and then is not None:
            await finished(then(dialog.result))

    def show_help(self) -> None:
        """Show the keys."""
        from node.cli.tui.menu import Help

        self.ask_nowait(Help(lambda columns: keys.help_lines(self.options.prefix.name, columns, self.key_table)))

    def show_texts(self, heading: str, texts: Iterable[str]) -> None:
        """Show some texts in full."""
        from node.cli.tui.dialogs import Alert

        self.ask_nowait(Alert("\n\n".join(texts) or "There are none.", heading))

    # Commands of the screen

    async def show_in_inbox(self) -> None:
        """Open the request of the chosen entry in the inbox."""
        await self.open_pane("inbox", self.sidebar.chosen)

    async def go(self, kind: str, digit: str = "") -> None:
        """Enter the session that ``Navigation.target`` finds."""
        if target := self.navigation.target(kind, digit):
            await self.enter(target)
        elif kind == "waiting" and self.state.inbox:
            await self.open_pane("inbox")
        else:
            why = {"waiting": "nobody in the list needs you", "number": "no session in the list has that number"}
            self.tell(why.get(kind, "no session is listed"))

    def focus_on(self, focus: str | None) -> None:
        """Let the node select the rows of ``--focus``, since it has the budgets."""
        self.workers.cancel_group(self, "focus")
        self.view.focus = focus
        self.view.focused = frozenset()
        if focus:
            args = {"all": True, "focus": focus}
            self.start(partial(run_watch, self.client, "fleet", args, self._take_focused), "focus")

    def clear_filters(self) -> None:
        """List everything again."""
        self.view.clear()
        self.focus_on(None)

    async def show_list(self, *, as_graph: bool = False) -> None:
        """Give the keys to the list, or to the overview."""
        self.parts.overview = as_graph
        await self.on_close_pane()

    def toggle_list(self) -> None:
        """Hide or show the list beside a pane."""
        self.parts.list_hidden = not self.parts.hides_list(self.size.width)
        if self.pane is None:
            self.tell(f"the list {'is hidden' if self.parts.list_hidden else 'stays'} beside a view")

    def widen_list(self, columns: int) -> None:
        """Change the width of the list."""
        self.parts.list_hidden = False
        self.parts.list_width = max(WIDTH_MIN, min(WIDTH_MAX, self._columns + columns))

    async def ask_mode(self) -> None:
        """Ask for the gate's mode, on its page."""
        await self.open_pane("gate")
        if ask := getattr(self.page, "ask_mode", None):
            ask()

    async def reconnect(self) -> None:
        """Open all streams again."""
        self._connect()
        self._follow_preview(None)
        if self.pane is not None and self._opened is not None:
            await self.open_pane(self._opened[0], self._opened[1] and (self.sidebar.chosen or self._opened[1]))

    def leave_to_pair(self, *, phone: bool = False) -> None:
        """Leave the screen, which returns after the pairing."""
        if self.state.under_way:
            self.tell(f"the screen is still {self.state.under_way[0]}; pair afterwards")
        elif not self._keeps_unsaved():
            self.wants_phone = phone
            self.wants_pairing = not phone
            self.exit()

    def leave_screen(self) -> None:
        """Leave, and ask first if that interrupts something."""
        if not self.state.under_way:
            self.exit()
            return
        from node.cli.tui.dialogs import Confirmation

        doing = " and ".join(sorted(set(self.state.under_way)))
        text = f"The screen is still {doing}; leaving interrupts that as Ctrl-C would. Leave?"
        self.ask_nowait(Confirmation("Leave", text), lambda _: self.exit())
