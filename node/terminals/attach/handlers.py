"""Handlers of ``terminal attach`` and ``terminal type``."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.features import Node
from node.base.messages.attach import ATTACH_MESSAGES, CELLS_MAX, MESSAGE_BYTES_MAX, Enter
from node.base.operations.call import Call
from node.base.peers.rights import SPEAK, may
from node.base.system.late_keys import TEXT_BYTES_MAX, steady_ms
from node.base.system.process_terminal import tty_of
from node.hooks.event import HookEvent
from node.sessions.feature import WATCHER
from node.terminals.attach.server import AttachServer
from node.terminals.attach.text import send_text
from node.terminals.attach.wire import Connector, Wire
from node.terminals.feature import HOST, PANES, TERMINALS
from node.terminals.terminal import Terminal


@dataclass(frozen=True, slots=True)
class AttachHandlers:
    """Handlers of ``terminal attach`` and ``terminal type``."""

    node: Node
    server: AttachServer
    connector: Connector

    def _describe(self, terminal: Terminal) -> dict[str, object]:
        name = self.node.get(TERMINALS).machine_name(terminal.node)
        return {"terminal": terminal.id, "node": base32(terminal.node), "name": name, "title": terminal.name}

    async def type_text(self, call: Call) -> object:
        """Type ``text``, or else the call's data; ``started_ms`` is when the command started, by the steady clock."""
        now_ms = steady_ms()
        started_ms = call.optional_integer("started_ms", low=0, high=now_ms) or now_ms
        given = call.optional_text("text", bytes_max=TEXT_BYTES_MAX)
        text = await _read_data(call) if given is None else given.encode(errors="replace")
        terminal = self.node.get(PANES).locate(call.text("terminal"))
        async with trio.open_nursery() as nursery:
            if given is None:
                nursery.start_soon(call.data)  # Raises when the command is interrupted.
            async with self.connector.open_wire(terminal, Enter(terminal.id, "type", 1, 1, truecolor=False)) as (
                wire,
                _,
            ):
                await send_text(wire, text, started_ms, enter=call.flag("enter"))
            nursery.cancel_scope.cancel()
        return {**self._describe(terminal), "bytes": len(text)}

    async def attach(self, call: Call) -> replies.Fields:
        """Connect a viewer: each piece of its data is a message to the terminal's machine, and each output a message
        from there.
        """
        terminal = self.node.get(PANES).locate(call.text("terminal"))
        if call.flag("no_tty"):
            raise Usage(
                "attach needs a terminal on stdin and stdout",
                hint="in a script, use hivemesh terminal screen and hivemesh terminal type",
            )
        if terminal.id == call.optional_text("inside"):
            raise Refused(
                f"this is the terminal {terminal.name} itself", reason="nested", hint="attach to it from another window"
            )
        cols, rows = (call.integer(name, low=1, high=CELLS_MAX) for name in ("cols", "rows"))
        mark = call.optional_integer("mark", low=0, high=1 << 60) or 0
        settings, terminals = self.node.live.current, self.node.get(TERMINALS)
        clipboard = settings.terminals_clipboard and may_copy(
            terminal, terminals.member(terminal.node), terminals.context.directory.me
        )
        request = Enter(
            terminal.id,
            "watch" if call.flag("watch") else "attach",
            cols,
            rows,
            call.flag("truecolor"),
            mark,
            call.flag("alternate"),
            clipboard,
        )
        async with self.connector.open_wire(terminal, request) as (wire, entered), trio.open_nursery() as nursery:
            described = {"kind": "terminal", **self._describe(terminal)}
            await call.event({**described, "prefix": settings.terminals_prefix, "clipboard": clipboard})
            nursery.start_soon(_pass_input, call, wire)
            data: bytes | None = ATTACH_MESSAGES.encode(entered)
            while data is not None:
                await call.output("message", 0, data)
                data = await wire.pipe.receive()
            nursery.cancel_scope.cancel()
        return {}


def may_copy(terminal: Terminal, machine: Member | None, me: Member) -> bool:
    """Return True for a terminal outside a sandbox, on a machine of the same owner with the role member."""
    return not terminal.sandboxed and may(SPEAK, me, machine).reason != "role"


async def _read_data(call: Call) -> bytes:
    text = bytearray()
    while piece := await call.data():
        text += piece
        if len(text) > TEXT_BYTES_MAX:
            raise Refused(
                "nothing was typed: the text is larger than 1 MiB",
                reason="limit",
                hint="send it as a file: hivemesh terminal put ID FILE",
            )
    return bytes(text)


async def _pass_input(call: Call, wire: Wire) -> None:
    while 0 < len(data := await call.data()) <= MESSAGE_BYTES_MAX:
        with suppress(Unreachable):  # The last messages from there explain why.
            await wire.pass_on(data)
    raise Unreachable("the viewer has left")


def find_tty(node: Node, event: HookEvent) -> tuple[str, bool] | None:
    """Return the terminal device of an event's agent, and whether it is in a terminal of this node."""
    own = next((one for one in node.get(TERMINALS).local() if one.alive and one.session == event.session), None)
    if own is not None and (known := node.get(HOST).server.known_tty(own.id)):
        return known, True
    running = node.get(WATCHER).process_of(event.agent, event.session)
    pids = (running.terminal_pid if running else None, event.process.pid if event.process else None)
    tty = next(filter(None, (tty_of(pid) for pid in pids if pid)), None)
    return (tty, own is not None) if tty else None
