"""Watches the pictures of this machine's terminals, and keeps a status and an inbox item for each dialog in them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from shlex import quote

import trio

from hive.redaction.redact import redact
from mesh.base.errors import MeshError, Refused
from mesh.base.names import unbase32
from mesh.base.ports import Member
from mesh.base.printable import truncate
from node.base.agents.catalog import agent_of_process
from node.base.agents.hook_dialogs import escape_skips_hooks
from node.base.agents.parts.prompts import Decision
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import get_agent
from node.base.agents.transcript import one_line
from node.base.messages.inbox import DIALOG, INSIDE, OUTSIDE, QUESTION, SCREEN, THERE, SessionRequest
from node.base.messages.tasks import AnswerBody, Answered
from node.base.messages.terminals import DIALOG_BYTES_MAX, SHELL
from node.base.supervisor import Supervisor, contained
from node.base.system.process_table import process_table
from node.base.system.processes import descendants
from node.inbox.check_answer import ALLOW
from node.inbox.items.call_text import CallText, call_text_untrusted
from node.inbox.items.open_items import OpenItem, OpenItems, OwnTerminal, SessionKey
from node.sessions.status.summary import SessionState
from node.sessions.watcher import Watcher
from node.tasks.launcher.executor_handle import read_executor_process
from node.terminals.dialogs.choose import choose, item_of, keys_for, tell_denial
from node.terminals.host.drafts_and_background import read_dialog
from node.terminals.host.server import TmuxServer
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.picture.dialog import Dialog
from node.terminals.picture.output_watch import OutputWatches
from node.terminals.rights import TYPE
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

LOOK_S = 0.7
"""Shortest time between two looks at a picture. A dialog counts when two looks in a row have shown it."""
POLL_S = 3.0
"""Longest time between two looks while a dialog stands, or where output cannot be watched."""
REST_S = 60.0
"""Longest time between two looks otherwise."""


@dataclass(slots=True)
class _Watched:
    """A terminal's dialog at the last look, its item, and whether a hook waits instead; the lock keeps looks out of an
    answer.
    """

    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    lock: trio.Lock = field(default_factory=trio.Lock)
    dialog: Dialog | None = None
    item: OpenItem | None = None
    hooked: bool = False


@dataclass(slots=True)
class DialogWatch:
    """The dialogs in this machine's terminals."""

    terminals: Terminals
    server: TmuxServer
    guard: KeyGuard
    watcher: Watcher
    items: OpenItems
    supervisor: Supervisor
    read_plan: Callable[[SessionKey], Awaitable[OpenItem | None]]
    at_limit: Collection[SessionKey] = ()
    """Sessions whose used-up quota has an item, or has had its answer. Their own dialog about it gets no second one."""
    _outputs: OutputWatches = field(default_factory=OutputWatches)
    _asking: dict[str, tuple[str, str, int]] = field(default_factory=dict)
    """Session, headline and start of each dialog that has an item, by its terminal."""

    def headline(self, id_: str) -> str:
        """Return the question of a terminal's dialog, without secrets; empty if it has none."""
        return self._asking[id_][1] if id_ in self._asking else ""

    def with_dialog(self, state: SessionState) -> SessionState:
        """Give a session whose terminal shows a dialog the status ``needs_you``."""
        for session, headline, since_ms in self._asking.values():
            if session == state.body.session and state.body.status not in ("needs_you", "ended"):
                body = replace(state.body, status="needs_you", waiting_for=headline, since_ms=since_ms)
                return replace(state, body=body, idle_at_dialog=state.body.status not in ("working", "stuck"))
        return state

    def terminal_of(self, session: SessionKey) -> OwnTerminal | None:
        """Describe the terminal of this machine in which a session runs; None if it runs in none."""
        found = next((one for one in self.terminals.local() if one.has_session and one.session == session[1]), None)
        return None if found is None else OwnTerminal(self._opener(found), found.attached > 0)

    def _opener(self, terminal: Terminal) -> str:
        return f"hivemesh terminal attach {quote(f'{self.terminals.machine_name(terminal.node)}:{terminal.name}')}"

    async def run(self) -> None:
        """Watch each terminal while its program runs, until cancelled."""
        watched: dict[tuple[str, int], _Watched] = {}
        async with trio.open_nursery() as nursery:
            await nursery.start(self._outputs.run)
            while True:
                changed = self.terminals.changed()
                running = {(one.id, one.attempt) for one in self.terminals.local() if one.state == "running"}
                for key in watched.keys() - running:
                    watched.pop(key).scope.cancel()
                for key in running - watched.keys():
                    watched[key] = _Watched()
                    nursery.start_soon(self._watch, key[0], watched[key])
                await changed.wait()

    async def _watch(self, id_: str, watched: _Watched) -> None:
        with watched.scope, contained(f"terminal {id_}"):
            try:
                while True:
                    with suppress(MeshError):  # tmux may be slow, or gone with the terminal.
                        await self._follow_output(id_, watched)
                    await trio.sleep(POLL_S)
            finally:
                self._close(id_, watched)

    async def _follow_output(self, id_: str, watched: _Watched) -> None:
        pane = await self.server.pane(id_)
        with self._outputs.watch(pane.tty) as next_output:
            while True:
                await trio.sleep(LOOK_S)
                output = next_output()
                async with watched.lock:
                    agent = await self._agent_in(id_)
                    dialog = await read_dialog(pane) if agent else None
                    if dialog is not None and dialog == watched.dialog:
                        await self._add_plan(id_, watched, agent, dialog)
                    settled = self._update(id_, watched, agent, dialog)
                if settled:
                    polls = watched.dialog or watched.hooked or output is None
                    with trio.move_on_after(POLL_S if polls else REST_S):
                        await (trio.Event() if output is None else output).wait()

    async def _add_plan(self, id_: str, watched: _Watched, agent: str, dialog: Dialog) -> None:
        """Open the item of the plan that a dialog asks about, as a hook does for a call."""
        terminal = self.terminals.get(id_)
        part = get_agent(agent).prompts
        if terminal is None or part is None or not part.asks_about_plan(dialog.choices):
            return
        key = agent, terminal.session
        if any(item.call for item in self.items.of(key, DIALOG, THERE)):
            return
        plan = await self.read_plan(key)
        if plan is not None and self.items.add(plan):
            self._close(id_, watched)  # The dialog may have been seen before the transcript.

    async def _agent_in(self, id_: str) -> str:
        """Name the agent that runs in a terminal, also one that was started in its shell; empty if there is none."""
        terminal = self.terminals.get(id_)
        if terminal is None or terminal.agent != SHELL:
            return terminal.agent if terminal else ""
        return await trio.to_thread.run_sync(_agent_below, read_executor_process(self.terminals.folder(id_))[0])

    def _update(self, id_: str, watched: _Watched, agent: str, dialog: Dialog | None) -> bool:
        """Apply a look; returns False if the next one must confirm it."""
        if (terminal := self.terminals.get(id_)) is None:
            return True
        key = agent, terminal.session or id_
        if self._keeps_call(id_, watched, dialog):
            return True
        # A hook that waits, or a server, needs no keys. The hook of a background sub-agent has no dialog yet.
        others = [one for one in self.items.of(key, DIALOG) if one is not watched.item and not one.awaits_route]
        if any(one.appeared or one.send or not (one.call and one.call.subagent) for one in others):
            self._close(id_, watched)
            watched.dialog = None
            watched.hooked = True
            if dialog is not None and (served := item_of(dialog, others)) is not None and served.send:
                self._take_choices(id_, watched, dialog, served)
            return True
        watched.hooked = False
        if dialog is not None and key in self.at_limit:
            self._close(id_, watched)
            watched.dialog = dialog
            return True
        before, watched.dialog = watched.dialog, dialog
        if dialog != before or (watched.item is not None and watched.item.session != key):
            self._close(id_, watched)
            return dialog is None
        if dialog is not None:
            self._list(terminal, watched, key, dialog)
        return True

    def _take_choices(self, id_: str, watched: _Watched, dialog: Dialog, one: OpenItem) -> None:
        """Let the item of a call take any choice of its dialog, besides a yes and a no."""
        one.press = partial(self._answer, id_, watched, dialog)
        if not one.item.request.takes_choice:
            one.change(takes_choice=True)
            self.items.wake()

    def _keeps_call(self, id_: str, watched: _Watched, dialog: Dialog | None) -> bool:
        """Check that the terminal's item is that of a call, and that the dialog still asks about it."""
        one = watched.item
        if one is None or one.send is None:
            return False
        # A new size of the window changes the picture, but so does the next prompt.
        may_be_same = dialog == watched.dialog or len(self.items.of(one.session, DIALOG, THERE)) == 1
        if dialog is not None and may_be_same and not one.closed.is_set() and (keys := keys_for(dialog, one)):
            if dialog != watched.dialog:  # A label may be wrapped in another place.
                one.offer(keys.lasting)
                self.items.wake()
            watched.dialog = dialog
            self._take_choices(id_, watched, dialog, one)
            return True
        self._close(id_, watched)
        watched.dialog = None
        return False

    def _list(self, terminal: Terminal, watched: _Watched, key: SessionKey, dialog: Dialog) -> None:
        """Give a dialog its item: that of the call which it asks about, else one with the text of the screen."""
        waiting = self.items.left_to_dialog(key)
        if watched.item is None and (one := item_of(dialog, waiting)) is not None:
            watched.item = one
            self._take_choices(terminal.id, watched, dialog, one)
            keys = keys_for(dialog, one)
            self.items.connect(one, partial(self._send, terminal.id, watched, one), keys.lasting if keys else ())
            self._note_asking(terminal, dialog, one)
            return
        if watched.item is None:
            self._open(terminal, watched, key, dialog, waiting)
        for one in waiting if watched.item is not None else ():
            self.items.expire(one, "on_screen")

    def _open(
        self, terminal: Terminal, watched: _Watched, key: SessionKey, dialog: Dialog, replaced: list[OpenItem]
    ) -> None:
        # With several prompts it is unknown to which the gate's reason and the advice belong.
        hooked = replaced[0].item if len(replaced) == 1 else None
        request = SessionRequest(
            SCREEN,
            key[0],
            terminal.project,
            terminal.cwd,
            why=hooked.request.why if hooked else "",
            opener=self._opener(terminal),
        )
        if self.terminals.is_before_session(terminal) and not replaced:  # Such as whether to trust its folder.
            request = replace(request, starts=INSIDE if terminal.sandboxed else OUTSIDE)
        shown, spans = _with_calls(dialog, replaced).as_question()
        text = CallText("shows a dialog", "text", shown, int(bool(dialog.choices)), spans)
        item = self.items.make(QUESTION, terminal.session, text, request)
        if not terminal.session:
            item = replace(item, body=replace(item.body, task=unbase32(terminal.id)))
        one = OpenItem(item, key, press=partial(self._answer, terminal.id, watched, dialog))
        one.advise(hooked.body.advice if hooked else None)
        if self.items.add(one):
            watched.item = one
        self._note_asking(terminal, dialog, one)

    def _note_asking(self, terminal: Terminal, dialog: Dialog, one: OpenItem) -> None:
        if terminal.id not in self._asking:
            headline = truncate(one_line(redact(dialog.headline), DIALOG_BYTES_MAX), DIALOG_BYTES_MAX)
            self._asking[terminal.id] = terminal.session, headline, one.item.body.since_ms
            self._announce()

    def _close(self, id_: str, watched: _Watched) -> None:
        if watched.item is not None:
            self.items.expire(watched.item, "dialog_closed")
            watched.item = None
        if self._asking.pop(id_, None):
            self._announce()

    def _announce(self) -> None:
        self.terminals.wake()
        self.watcher.announce()

    async def leave_dialog(self, key: SessionKey) -> None:
        """Press Escape in the dialog that a session's terminal shows, unless that may be about a call.

        Raises:
            MeshError: The terminal cannot be used, or its screen has changed.
        """
        terminal = next((one for one in self.terminals.local() if one.alive and one.session == key[1]), None)
        if terminal is None or self.items.of(key, DIALOG, THERE):
            return
        dialog = await read_dialog(await self.server.pane(terminal.id))
        if dialog is not None and not escape_skips_hooks(key[0], dialog.shown()):
            await self._choose(terminal, dialog, None)

    async def _choose(self, terminal: Terminal, dialog: Dialog, choice: int | None) -> bool:
        try:
            pane = await self.server.pane(terminal.id)
            with self.guard.open_keyboard(pane.tty, viewer=False) as keyboard:
                return await choose(pane, keyboard, dialog, choice)
        except MeshError as fault:
            if isinstance(fault, Refused):
                raise
            raise Refused(f"{fault.message}; look at it: {self._opener(terminal)}", reason="ended") from None

    async def _send(self, id_: str, watched: _Watched, one: OpenItem, decision: Decision) -> str | None:
        """Press the keys for a yes or a no to a call. They need the right that its hook's reply would need."""
        async with watched.lock:
            terminal, dialog = self.terminals.get(id_), watched.dialog
            keys = keys_for(dialog, one) if dialog and watched.item is one and not one.ended_as else None
            if terminal is None or dialog is None or keys is None:
                return None
            if decision.lasting is not None and decision.lasting not in keys.lasting:
                raise Refused("the terminal no longer shows that choice; see hivemesh inbox", reason="changed")
            yes = keys.yes if decision.lasting is None else decision.lasting.value
            gone = await self._choose(terminal, dialog, yes if decision.allowed else None)
            self._close(id_, watched)
            watched.dialog = None
        if not decision.allowed and (keys.no_ends_turn or decision.has_reason):
            self.supervisor.start_soon(self._tell_denial, id_, one.session, decision.text, keys.no_ends_turn)
        return "" if gone else f"the dialog is still there: {self._opener(terminal)}"

    async def _tell_denial(self, id_: str, key: SessionKey, text: str, ends_turn: bool) -> None:
        def is_ready() -> bool:
            bodies = (state.body for state in self.watcher.listed() if state.body.session == key[1])
            return not ends_turn or all(body.turn_status == "your_turn" for body in bodies)

        text = prompt_for(key[0], text, Author.OTHER)
        await tell_denial(self.guard, await self.server.pane(id_), text, is_ready)

    async def _answer(
        self, id_: str, watched: _Watched, dialog: Dialog, one: OpenItem, answer: AnswerBody, answerer: Member
    ) -> Answered | None:
        """Type an answer into its dialog; returns None if that has closed.

        Raises:
            Refused: The machine may not type there, the words name no choice, or the screen has changed.
        """
        async with watched.lock:
            if one.closed.is_set():
                return None
            terminal, allowed = self.terminals.check(TYPE, id_, answerer.node), answer.decision == ALLOW
            if not allowed and escape_skips_hooks(one.session[0], dialog.shown()):
                note = "nothing was pressed, since Escape would start the agent without your rules; it still waits"
                return Answered(True, "", "", note)
            choice = dialog.choice(answer.reason) if allowed else None
            if allowed and choice is None:
                way = f"; for anything else: {self._opener(terminal)}"
                needs = f"the number of a choice, 1 to {len(dialog.choices)}" if dialog.choices else "deny"
                raise Refused(f"this dialog takes {needs}{way}", reason="answers")
            gone = await self._choose(terminal, dialog, choice)
            if not one.closed.is_set():
                self.items.close(one)
            self._close(id_, watched)
            watched.dialog = None
        notes = [
            "Escape was pressed" if choice is None else f"chosen: {redact(dialog.choices[choice])}",
            *["the reason was not passed on"] * bool(answer.reason and not allowed),
            *[f"the dialog is still there: {self._opener(terminal)}"] * (not gone),
        ]
        return Answered(True, "", "", "; ".join(notes + await self.items.record_answer(one, answer, answerer)))


def _with_calls(dialog: Dialog, replaced: list[OpenItem]) -> Dialog:
    """Add the calls that hooks have reported and that the screen does not show in full."""
    calls = [call_text_untrusted(one.call.tool, one.call.tool_input, None).text for one in replaced if one.call]
    on_screen = "".join(dialog.text.split())
    cut = [f"An open call of the session:\n{call}" for call in calls if "".join(call.split()) not in on_screen]
    return replace(dialog, text="\n\n".join([dialog.text, *cut]))


def _agent_below(executor: int) -> str:
    """Name the first agent among the processes of a terminal; blocks."""
    table = process_table()
    found = (agent_of_process(table, pid) for pid in (descendants(executor) if executor else ()))
    return next(filter(None, found), "")
