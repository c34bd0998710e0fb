"""Serves the requests of ``terminal attach`` and ``terminal type`` for this machine's terminals, and checks their
rights while they last.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from weakref import WeakValueDictionary

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from mesh.base.ports import Incoming
from node.base.messages.attach import ATTACH_MESSAGES, MESSAGE_BYTES_MAX, Closed, Enter, Entered
from node.base.messages.terminals import SHELL
from node.base.peers.serving import request_of
from node.base.supervisor import explain
from node.terminals.attach.pane_options import PaneOptions
from node.terminals.attach.text import serve_text
from node.terminals.attach.tmux_client import open_tmux_client
from node.terminals.attach.viewer import Viewer
from node.terminals.attach.wire import Wire, closed_by, words
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.panes import Panes
from node.terminals.rights import SEE, TYPE
from node.terminals.terminal import NoSuchTerminal, Terminal
from node.terminals.tmux import Pane, TmuxFailed

CHECK_S = 1.0
"""Longest time between two checks of a viewer's rights; a change of the settings or of a terminal causes one at once.
"""
LAST_WORDS_S = 0.2
"""Time that a viewer stays after the program has ended, so that it gets the last output."""
START_S = 20.0
"""Longest wait for a terminal that is starting."""
CLOSE_S = 10.0
"""Longest wait to send the last message."""


class _Rights:
    """The rights of one connection.

    Attributes:
        read_only: Explains why it may not type, or is empty.
    """

    def __init__(self, panes: Panes, request: Enter, peer: NodeId) -> None:
        self._panes, self._request, self._peer = panes, request, peer
        self.read_only = ""
        self.terminal = self._check()

    def _check(self) -> Terminal:
        mode = self._request.mode
        terminal = self._panes.check(TYPE if mode == "type" else SEE, self._request.terminal, self._peer)
        refused = self._panes.terminals.refusal(TYPE, terminal, self._peer)
        self.read_only = (
            ""
            if mode == "type"
            else "you are watching"
            if mode != "attach"
            else words(refused.message)
            if refused
            else ""
        )
        return terminal

    def may_type(self) -> bool:
        """Return True while the connection may type."""
        return not self.read_only

    def has_agent(self) -> bool:
        """Return True while an agent runs in the terminal."""
        return self.terminal.has_session or self.terminal.agent != SHELL

    def entered(self) -> Entered:
        """Return the message that states them."""
        return Entered(words(self.terminal.name), self.read_only)

    async def run(self, wire: Wire, told: Entered) -> None:
        """Tell the viewer of changes; raises a MeshError when it has to leave."""
        while True:
            changed, attempt = self._panes.terminals.changed(), self.terminal.attempt
            try:
                self.terminal = self._check()
            except NoSuchTerminal as gone:
                raise Refused(gone.message, reason="ended") from None
            if not self.terminal.alive or self.terminal.attempt != attempt:
                await trio.sleep(LAST_WORDS_S)
                code = "" if self.terminal.exit_code is None else f" with exit code {self.terminal.exit_code}"
                raise Refused(f"the program in {self.terminal.name} has ended{code}", reason="ended")
            if told != self.entered() and self._request.mode != "type":
                await wire.send(told := self.entered())
            with trio.move_on_after(CHECK_S):
                await changed.wait()


@dataclass(frozen=True, slots=True)
class AttachServer:
    """Serves ``attach`` and ``type``."""

    panes: Panes
    guard: KeyGuard
    run_dir: Path
    _options: WeakValueDictionary[Pane, PaneOptions] = field(default_factory=WeakValueDictionary)

    async def serve_channel(self, incoming: Incoming) -> None:
        """Serve a viewer on another machine."""
        request = request_of(incoming, ATTACH_MESSAGES, Enter, bytes_max=MESSAGE_BYTES_MAX)
        await self.serve(Wire(incoming.channel), request, incoming.channel.peer)

    async def serve(self, wire: Wire, request: Enter, peer: NodeId) -> None:
        """Serve one request, and end it with ``Closed``; only a cancellation is passed on."""
        last = Closed("done", "", "")
        try:
            await self._serve(wire, request, peer)
        except* Exception as group:  # Neither a viewer nor tmux may stop the node.
            last = closed_by(explain("showing the terminal", group))
        with trio.move_on_after(CLOSE_S), suppress(MeshError):
            await wire.send(last)

    async def _serve(self, wire: Wire, request: Enter, peer: NodeId) -> None:
        rights = _Rights(self.panes, request, peer)
        with trio.move_on_after(START_S):
            while rights.terminal.state == "starting":
                await self.panes.terminals.changed().wait()
                rights = _Rights(self.panes, request, peer)
        pane, told = await self.panes.pane(rights.terminal), rights.entered()
        with self.guard.open_keyboard(pane.tty, viewer=request.mode != "type") as keyboard:
            async with trio.open_nursery() as nursery:
                if request.mode == "type":
                    await wire.send(told)
                    nursery.start_soon(rights.run, wire, told)
                    new_agent = rights.terminal.agent != SHELL and not rights.terminal.session
                    await serve_text(wire, pane, keyboard, new_agent=new_agent)
                    nursery.cancel_scope.cancel()
                    return
                if rights.read_only or rights.terminal.sandboxed:
                    request = replace(request, clipboard=False)
                options = self._options.setdefault(pane, PaneOptions(pane, self.run_dir / "copies"))
                terminfo_dir = self.run_dir / "terminfo"
                async with open_tmux_client(pane, request, terminfo_dir, types=rights.may_type()) as client:
                    await wire.send(told)
                    nursery.start_soon(rights.run, wire, told)
                    await Viewer(wire, request, options, client, keyboard, rights.may_type, rights.has_agent).run()
                await trio.sleep(2 * CHECK_S)  # If the program has ended too, that is the better explanation.
                raise TmuxFailed(f"tmux has ended the connection to {rights.terminal.name}")
