"""Server of the hooks' socket: passes each report to the parts of the node, and their replies to the hooks that wait.

It is separate from the control socket so that neither can use up the other's connections.
"""

from __future__ import annotations

import dataclasses
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from enum import IntEnum
from functools import partial, reduce

import trio

from mesh.base.clock import Now
from mesh.base.codec import Malformed
from node.base.agents.registry import hook_of
from node.base.home.lock import choose_control_address
from node.base.home.paths import Home
from node.base.journal.journal import Journal
from node.base.operations.protocol import peer_of
from node.base.operations.server import open_control_socket
from node.base.ranked_callbacks import Ranked
from node.base.supervisor import contained
from node.base.system.fast_json import dumps
from node.base.system.process_table import process_table
from node.hooks.agent_process import find_agent_process
from node.hooks.decisions import record_decision, record_spooled
from node.hooks.event import HookEvent, HookReply, Report, parse_report_untrusted
from node.hooks.marks import Marks
from node.hooks.protocol import CONSULT, IDLE, LINE_BYTES_MAX, OWN_REPORTS, PERMISSION_REQUEST, hooks_address

READING_MAX = 64
"""Connections whose report is not complete; for a further one the oldest is closed."""
WAITING_MAX = 128
"""Hooks that wait for a reply, for each event; a further one is reported and told to go on."""
BACKLOG = 1024
"""Reports that the kernel keeps while the node is busy; further ones are lost."""
LINE_S = 5.0
"""Seconds that a hook has to send its report or to take its reply; then the connection is closed."""

Responder = Callable[[HookEvent], Awaitable[HookReply]]
_EVENT = "an event of an agent's hook"


class ObserverRank(IntEnum):
    """The order in which observers get an event."""

    JOURNAL = 1
    """The gate's decision is recorded before anything that follows from it."""
    PROMPTS = 2
    """Prompts that the event has ended are closed before their session's status changes."""
    SESSIONS = 3
    FEATURES = 4
    """These may read the list of sessions, which has the event by now."""


class ReplyRank(IntEnum):
    """The order in which the responders of one event are asked, and in which the model reads their texts."""

    CLAIMS = 1
    MAIL = 2
    HANDOFF = 3
    CHECKPOINT = 4
    MEMORY = 5


class Hooks:
    """Hook events of this machine's agents, for the parts of the node that observe or answer them.

    Attributes:
        marks: The sessions whose hooks consult the node before and after each call.
    """

    def __init__(self, journal: Journal, clock: Callable[[], Now], gate_dir: str) -> None:
        self.marks = Marks(gate_dir)
        self._clock = clock
        self._table = process_table()
        self._observers: Ranked[Callable[[HookEvent], None]] = Ranked()
        self._observers.add(partial(record_decision, journal), ObserverRank.JOURNAL)
        self._unanswered: list[Callable[[HookEvent], None]] = []
        self._responders: dict[str, Responder] = {}
        self._contributors: dict[str, Ranked[Responder]] = {}
        self._reading: list[trio.CancelScope] = []
        self._waiting: dict[str, dict[trio.CancelScope, HookEvent]] = {}

    def observe(self, observer: Callable[[HookEvent], None], rank: ObserverRank = ObserverRank.FEATURES) -> None:
        """Call a function with every event that an agent names, before the event's responder."""
        self._observers.add(observer, rank)

    def observe_unanswered(self, observer: Callable[[HookEvent], None]) -> None:
        """Call a function with every event whose hook has waited, when that leaves the decision to the agent."""
        self._unanswered.append(observer)

    def respond(self, name: str, responder: Responder) -> None:
        """Set the only function that answers an event's hooks; it is cancelled when its hook stops waiting."""
        assert name not in self._responders
        self._responders[name] = responder

    def add_responder(self, name: str, responder: Responder, rank: ReplyRank) -> None:
        """Add one of several functions that answer an event's hooks; :func:`_join` combines their replies."""
        assert name in self._contributors or name not in self._responders
        self._contributors.setdefault(name, Ranked()).add(responder, rank)
        self._responders[name] = reduce(lambda first, second: partial(_join, first, second), self._contributors[name])

    async def reply_to(self, event: HookEvent) -> HookReply:
        """Ask an event's responder in place of a hook."""
        return await self._responders[event.name](event)

    async def serve(
        self, stream: trio.SocketStream, confine: Callable[[Report], Report | None] = lambda report: report
    ) -> None:
        """Serve one hook, whose report ``confine`` may change or drop; only a cancellation is passed on."""
        with contained(_EVENT), stream.socket, suppress(Malformed, trio.BrokenResourceError):
            if peer_of(stream.socket)[0] != os.getuid():  # type: ignore[arg-type]
                return
            report = confine(parse_report_untrusted(await self._read_line(stream), self._clock().wall_ms))
            if report is None:
                return
            process, headless = find_agent_process(self._table, report.event.agent, report.parents)
            event = dataclasses.replace(
                report.event, process=process, interactive=False if headless else report.event.interactive
            )
            if headless and event.name in (PERMISSION_REQUEST, IDLE):
                await _send_reply(stream, HookReply())  # There is no dialog, and a hook that waits would hang the run.
                return
            if report.waits:
                with suppress(OSError):
                    # Without a checkpoint, which would let later events pass this one.
                    os.write(stream.socket.fileno(), b"\n")
            for observer in self._observers if event.name not in (IDLE, *OWN_REPORTS) else ():
                with contained(_EVENT):
                    observer(event)
            if report.waits and event.name in self._responders:
                reply = await self._wait_reply(stream, event)
                for observer in self._unanswered if reply.verdict not in ("allow", "deny") else ():
                    with contained(_EVENT):
                        observer(event)
                await _send_reply(stream, reply)

    async def _read_line(self, stream: trio.SocketStream) -> bytes:
        """Read a report, or as much of it as arrives within the limits."""
        line = bytearray()
        if len(self._reading) >= READING_MAX:
            self._reading.pop(0).cancel()
        with trio.move_on_after(LINE_S) as scope:
            self._reading.append(scope)
            try:
                while (
                    not line.endswith(b"\n") and len(line) <= LINE_BYTES_MAX and (piece := await stream.receive_some())
                ):
                    line += piece
            finally:
                with suppress(ValueError):
                    self._reading.remove(scope)
        return bytes(line)

    async def _wait_reply(self, stream: trio.SocketStream, event: HookEvent) -> HookReply:
        reply, waiting = HookReply(), self._waiting.setdefault(event.name, {})
        if event.name == IDLE:
            # Claude Code starts one at the end of every turn and ends none. After /clear only the process is the same.
            process = None if hook_of(event.agent).shares_process else event.process
            earlier = [
                scope
                for scope, other in waiting.items()
                if (other.process == process if process else other.session == event.session)
            ]
            if any(waiting[scope].at_ms > event.at_ms for scope in earlier):
                return reply
            for scope in earlier:
                scope.cancel()
        if len(waiting) >= WAITING_MAX:
            return reply
        async with trio.open_nursery() as nursery:
            waiting[nursery.cancel_scope] = event
            nursery.start_soon(_cancel_at_end, stream, nursery.cancel_scope)
            try:
                reply = await self._responders[event.name](event)
            finally:
                del waiting[nursery.cancel_scope]
            nursery.cancel_scope.cancel()
        return reply


async def _join(first: Responder, second: Responder, event: HookEvent) -> HookReply:
    """Ask two responders. The strictest verdict counts, with its reason; texts for the model are joined."""
    replies = await _reply_of(first, event), await _reply_of(second, event)
    strictest = max(replies, key=lambda reply: (reply.verdict == "deny", reply.verdict == "ask"))
    return dataclasses.replace(
        strictest,
        text=strictest.text if event.name == CONSULT else "\n\n".join(reply.text for reply in replies if reply.text),
        context="\n\n".join(reply.context for reply in replies if reply.context),
        on_taken=_tell_all(replies),
    )


def _tell_all(replies: Sequence[HookReply]) -> Callable[[bool], None]:
    def on_taken(taken: bool) -> None:
        for reply in replies:
            if reply.on_taken:
                reply.on_taken(taken)

    return on_taken


async def _reply_of(responder: Responder, event: HookEvent) -> HookReply:
    """Ask one of several responders; one that fails has nothing to say, so that a denial of the other still holds."""
    with contained(_EVENT):
        return await responder(event)
    return HookReply()


async def _cancel_at_end(stream: trio.SocketStream, scope: trio.CancelScope) -> None:
    with suppress(trio.BrokenResourceError):
        await stream.receive_some(1)
    scope.cancel()


async def _send_reply(stream: trio.SocketStream, reply: HookReply) -> None:
    fields: dict[str, object] = {
        "verdict": reply.verdict,
        "text": reply.text,
        "tool_input": None if reply.tool_input is None else dict(reply.tool_input),
    }
    fields |= {"mode": reply.mode} if reply.mode else {}
    fields |= {"lasting": reply.lasting} if reply.lasting else {}
    taken = False
    with trio.move_on_after(LINE_S, shield=True), suppress(trio.BrokenResourceError):
        await stream.send_all(dumps({**fields, "context": reply.context} if reply.context else fields).encode() + b"\n")
        taken = True
    if reply.on_taken:
        reply.on_taken(taken)


@asynccontextmanager
async def open_hooks(
    home: Home, journal: Journal, clock: Callable[[], Now], ready: trio.Event | None = None
) -> AsyncIterator[Hooks]:
    """Listen on the hooks' socket; at the end, hooks that wait see their connection close.

    Hooks wait in the socket's queue until ``ready`` is set, so that no event comes before its observers.

    Raises:
        Refused, Damaged, OurFault: The socket cannot be created.
    """
    hooks = Hooks(journal, clock, home.gate_dir)

    async def serve(listener: trio.SocketListener) -> None:
        if ready is not None:
            await ready.wait()
        await trio.serve_listeners(hooks.serve, [listener])

    async with (
        open_control_socket(hooks_address(choose_control_address(home, os.environ))) as listener,
        trio.open_nursery() as nursery,
    ):
        listener.socket.listen(min(BACKLOG, socket.SOMAXCONN))
        with contained(_EVENT):
            record_spooled(journal, home.gate_dir, clock().wall_ms)
        nursery.start_soon(serve, listener)
        yield hooks
        nursery.cancel_scope.cancel()
