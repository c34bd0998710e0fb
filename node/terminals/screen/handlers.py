"""Handlers of ``terminal screen`` and of the live picture: they ask the terminal's machine, and check all that comes
back.
"""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import asdict, dataclass

import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.codec import Malformed
from mesh.base.errors import PeerFault, Unreachable, Usage
from mesh.base.ports import Channels, Member
from node.base.features import Node
from node.base.messages.screen import (
    CELLS_MAX,
    HISTORY_MAX,
    PICTURE_BYTES_MAX,
    SCREEN_MESSAGES,
    VIEWER_CELLS_MAX,
    AskPicture,
    AskView,
    Frame,
    Lines,
    NoPicture,
    ViewerMessage,
)
from node.base.operations.call import Call
from node.base.operations.protocol import DATA_BYTES_MAX
from node.base.peers.asking import open_with_retries
from node.base.peers.loopback import channel_pair
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_SCREEN
from node.sessions.feature import FLEET
from node.terminals.feature import PANES, TERMINALS
from node.terminals.picture.server import PictureServer
from node.terminals.picture.styles import RESET, harmless_untrusted, plain
from node.terminals.picture.view import Port
from node.terminals.terminal import Terminal, error_of

ANSWER_S = 25.0
"""Longest wait for the next message of a single picture."""


@asynccontextmanager
async def open_local(server: PictureServer, me: Member, request: AskPicture | AskView) -> AsyncIterator[Port]:
    """Send a request to this machine's own server, which answers as that of another would."""
    ours, theirs = channel_pair(me.node)

    async def serve() -> None:
        await server.serve(request, me.node, Port(theirs))
        theirs.close_nowait("")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        yield Port(ours)
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def open_remote(channels: Channels, member: Member, request: AskPicture | AskView) -> AsyncIterator[Port]:
    """Send a request to another machine.

    Raises:
        Unreachable: There is no link to it.
    """
    if not is_reachable(member):
        raise Unreachable(f"{member.label} cannot be reached", hint="see hivemesh machine list", node=member.node)
    encoded = SCREEN_MESSAGES.encode(request)
    async with open_with_retries(channels, member.node, member.name, PURPOSE_SCREEN, encoded) as channel:
        yield Port(channel)


async def receive_picture(
    port: Port, machine: str, *, timeout_s: float = math.inf
) -> tuple[dict[int, str], Frame] | None:
    """Receive the next frame with its lines by their number; None if the other end has closed before it.

    Raises:
        MeshError: The machine has refused or failed, is silent for ``timeout_s``, or breaks the protocol.
    """
    lines: dict[int, str] = {}
    left_bytes = 2 * PICTURE_BYTES_MAX + HISTORY_MAX + CELLS_MAX  # Each line repeats the style that tmux carried on.
    while isinstance(message := await _receive(port, machine, timeout_s), Lines):
        left_bytes -= 1 + sum(len(line.text) + 1 for line in message.lines)
        if left_bytes < 0:
            raise PeerFault(f"{machine} sent a picture that is too large")
        lines.update((line.y, harmless_untrusted(line.text)) for line in message.lines)
    if isinstance(message, NoPicture):
        raise error_of(message.reason, message.message, message.hint)
    if not isinstance(message, Frame | None):
        raise PeerFault(f"{machine} sent an invalid picture")
    return None if message is None else (lines, message)


async def _receive(port: Port, machine: str, timeout_s: float) -> object:
    with trio.move_on_after(timeout_s):
        try:
            return await port.receive()
        except Unreachable:
            raise Unreachable(f"the link to {machine} is lost", hint="see hivemesh machine list") from None
    raise Unreachable(f"{machine} did not answer in time")


@dataclass(frozen=True, slots=True)
class ScreenHandlers:
    """Handlers of ``terminal screen`` and of the live picture."""

    node: Node
    server: PictureServer

    async def screen(self, call: Call) -> object:
        """Return every row of a terminal, after up to ``history`` lines of its scrollback; with ``ansi`` in colours."""
        history, form = (
            call.optional_integer("history", low=0, high=HISTORY_MAX) or 0,
            _closed if call.flag("ansi") else plain,
        )
        terminal, machine = self._locate(call)
        async with self._open(machine, AskPicture(terminal.id, history)) as port:
            picture = await receive_picture(port, machine.name, timeout_s=ANSWER_S)
        if picture is None:
            raise PeerFault(f"{machine.label} sent no picture")
        lines, state = picture[0], picture[1].state
        return {
            "terminal": terminal.id,
            "cols": state.cols,
            "rows": state.rows,
            "cursor": [state.x, state.y],
            "alternate": state.alternate,
            "mouse": bool(state.mouse),
            "lines": [form(lines[y]) for y in sorted(lines)],
            "at": rfc3339(read_clock().wall_ms),
            "scrollback": state.history,
            "ended": state.ended,
        }

    async def view(self, call: Call) -> object:
        """Send a ``frame`` event for each picture, and pass on the caller's data, each piece a message of a viewer.

        It returns when the caller ends its data, or the terminal's program has ended or started again.
        """
        cols, rows = (call.integer(name, low=1, high=VIEWER_CELLS_MAX) for name in ("cols", "rows"))
        terminal, machine = self._locate(call)
        async with self._open(machine, AskView(terminal.id, cols, rows)) as port, trio.open_nursery() as nursery:
            nursery.start_soon(_pass_on, call, port, nursery.cancel_scope)
            while picture := await receive_picture(port, machine.name):
                lines, frame = picture
                await call.event({"kind": "frame", **asdict(frame), "lines": list(lines.items())})
            nursery.cancel_scope.cancel()
        return {}

    def _locate(self, call: Call) -> tuple[Terminal, Member]:
        """Find a terminal that the caller may read. An agent that was started in its shell may work on
        another project.
        """
        terminal, replica = self.node.get(PANES).locate(call.text("terminal", bytes_max=256)), self.node.replica
        call.check_read(terminal.project or None, "this terminal")
        for row in self.node.get(FLEET).rows() if call.agent and terminal.session else ():
            if row["session"] == terminal.session:
                repository = self.node.get(FLEET).repositories(call).get(row["session"], "")
                call.check_read(row["project"], "the session in this terminal", repository)
        machine = replica.me if self.node.get(TERMINALS).is_here(terminal) else replica.member(terminal.node)
        if machine is None or not machine.is_in:
            raise Usage("the machine of this terminal is no longer in the mesh")
        return terminal, machine

    def _open(self, machine: Member, request: AskPicture | AskView) -> AbstractAsyncContextManager[Port]:
        is_here = machine.node == self.node.replica.me.node
        return (
            open_local(self.server, machine, request) if is_here else open_remote(self.node.channels, machine, request)
        )


def _closed(line: str) -> str:
    """End a line in the default style, whatever another machine has sent."""
    return line + RESET if "\x1b" in line and not line.endswith(RESET) else line


async def _pass_on(call: Call, port: Port, scope: trio.CancelScope) -> None:
    while piece := await call.data():
        message = None
        with suppress(Malformed):
            message = SCREEN_MESSAGES.decode_untrusted(piece, bytes_max=DATA_BYTES_MAX)
        if not isinstance(message, ViewerMessage):
            raise Usage("the data is no message of a viewer")
        with suppress(Unreachable):  # The receiving side reports why.
            await port.send(message)
    scope.cancel()
