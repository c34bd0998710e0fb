"""Answers requests for the pictures of this machine's terminals, from itself and from the owner's other machines."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from dataclasses import replace

import trio

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Incoming
from node.base.messages.screen import SCREEN_MESSAGES, WORDS_CHARS_MAX, AskPicture, AskView, Frame, NoPicture
from node.base.supervisor import explain
from node.base.system.late_keys import BEAT_S
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.panes import SESSION_PREFIX, Panes
from node.terminals.picture.capture import LineConverter, capture_once, in_messages
from node.terminals.picture.output_watch import open_output_watch
from node.terminals.picture.view import TAKE_S, Port, View
from node.terminals.rights import SEE, TYPE
from node.terminals.terminal import NoSuchTerminal, Terminal
from node.terminals.tmux import Pane, TmuxFailed

VIEWS_MAX = 64
"""Live views of this machine's terminals; a further one is refused."""
READERS_MAX = 4
"""Single pictures that are read and sent at the same time; further ones wait."""
START_S = 2.0
"""Longest wait of a view for a terminal that is starting; then the viewer has to ask again."""


class PictureServer:
    """Serves the pictures of the panes on this machine."""

    def __init__(self, panes: Panes, guard: KeyGuard) -> None:
        self._panes, self._guard = panes, guard
        self._readers = trio.CapacityLimiter(READERS_MAX)
        self._views = 0

    async def serve_channel(self, incoming: Incoming) -> None:
        """Serve a viewer on another machine."""
        request = SCREEN_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        await self.serve(request, incoming.channel.peer, Port(incoming.channel))

    async def serve(self, request: object, peer: NodeId, port: Port) -> None:
        """Send one picture, or a live one until the viewer leaves or the program ends or starts; an error becomes the
        last message.
        """
        try:
            await self._serve(request, peer, port)
        except* Exception as error:  # A failing view must not stop the node.
            fault = explain("the picture", error)
            with trio.move_on_after(TAKE_S), suppress(Unreachable):
                await port.send(_explained(fault))

    async def _serve(self, request: object, peer: NodeId, port: Port) -> None:
        if isinstance(request, AskPicture):
            await self._send_picture(request, peer, port)
        elif not isinstance(request, AskView):
            raise PeerFault("the message is no request for a picture")
        elif self._views >= VIEWS_MAX:
            raise Refused(
                f"{VIEWS_MAX} terminals of this machine are already being watched",
                reason="limit",
                hint="close some of the views",
            )
        else:
            self._views += 1
            try:
                await self._serve_view(request, peer, port)
            finally:
                self._views -= 1

    async def _pane(self, terminal: Terminal) -> Pane:
        """Return the pane of a terminal; that of an ended one remains until it is removed or the machine restarts."""
        if terminal.alive or terminal.id.startswith(SESSION_PREFIX):
            return await self._panes.pane(terminal)
        try:
            return await self._panes.own_pane(terminal.id)
        except TmuxFailed:
            raise Refused(
                f"{terminal.name} has ended, and its picture is gone",
                reason="ended",
                hint=f"hivemesh terminal restart {terminal.id[:12]}",
            ) from None

    async def _send_picture(self, request: AskPicture, peer: NodeId, port: Port) -> None:
        async with self._readers:
            terminal = self._panes.check(SEE, request.terminal, peer)
            capture = await capture_once(await self._pane(terminal), request.history)
            lines = await LineConverter().convert(capture.lines)
            state = capture.state if terminal.alive else replace(capture.state, ended=True, cursor_visible=False)
            messages: list[Struct] = [*in_messages(enumerate(lines)), Frame(state)]
            for message in messages:
                with trio.move_on_after(TAKE_S) as waiting:
                    await port.send(message)
                if waiting.cancelled_caught:
                    raise Unreachable("the viewer takes no pictures")

    async def _started(self, id_: str, peer: NodeId) -> Terminal:
        """Wait briefly for a terminal whose session is being made."""
        with trio.move_on_after(START_S):
            while (terminal := self._panes.check(SEE, id_, peer)).state == "starting":
                await self._panes.terminals.changed().wait()
            return terminal
        raise Refused("the terminal is starting", reason="starting")

    async def _serve_view(self, request: AskView, peer: NodeId, port: Port) -> None:
        terminal = await self._started(request.terminal, peer)
        pane = await self._pane(terminal)

        def read_only() -> str:
            try:
                self._panes.check(TYPE, terminal.id, peer)
            except Refused as refused:
                return refused.message
            return ""

        with ExitStack() as stack:
            keyboard = stack.enter_context(self._guard.open_keyboard(pane.tty)) if terminal.alive else None
            output = stack.enter_context(open_output_watch(pane.tty))
            async with trio.open_nursery() as nursery:
                view = View(pane, output, port, keyboard, (request.cols, request.rows), read_only)
                nursery.start_soon(self._follow, terminal, peer, view, nursery.cancel_scope)
                await view.run()
                nursery.cancel_scope.cancel()

    async def _follow(self, first: Terminal, peer: NodeId, view: View, scope: trio.CancelScope) -> None:
        """End a view when its right or its pane does. Changes of members and of outside sessions wake nobody, hence the
        time limit.
        """
        while True:
            changed = self._panes.terminals.changed()
            terminal = self._panes.check(SEE, first.id, peer)
            if (terminal.alive, terminal.attempt) != (first.alive, first.attempt):
                scope.cancel()
            view.check_rights()
            with trio.move_on_after(BEAT_S):
                await changed.wait()


def _explained(fault: MeshError) -> NoPicture:
    reason = fault.reason if isinstance(fault, Refused) else fault.kind if isinstance(fault, NoSuchTerminal) else ""
    return NoPicture(reason, fault.message[:WORDS_CHARS_MAX], fault.hint[:WORDS_CHARS_MAX])
