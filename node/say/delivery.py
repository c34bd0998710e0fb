"""Delivery of queued messages to this machine's sessions; nothing is ever typed into a terminal.

A busy session gets them from its Stop hook. An idle Claude Code is woken by the hook that waits in its background, and an idle
Codex through its app server. Both agents can hold a wake-up back, so one counts as delivered only when its turn begins.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Protocol

import trio

from mesh.base.clock import Now
from mesh.base.errors import MeshError, Refused, Usage
from mesh.base.names import NodeId, base32
from node.agents.transcript import encodable
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import CLAUDE, CODEX, IDLE, STOP
from node.hooks.server import Hooks
from node.messages.say import TEXT_BYTES_MAX
from node.say.queue import Entry, Key, MessageQueue
from node.say.store import Message
from node.sessions.status.summary import SessionState
from node.supervisor import Supervisor, explain, open_supervisor, run_supervised

KEPT_MS = 24 * 3_600_000
"""Age of a waiting message; then it is dropped."""
OUTCOME_S = 12.0
"""Seconds that a sender waits for the delivery to an idle session; then it is told how far the message has come."""
WAITER_S = 3.0
"""Seconds of these in which the background hook of Claude Code may still be starting or reconnecting."""
RETRY_S = 30.0
"""Pause after Codex failed."""
CONTINUED_MAX = 8
"""Times in a row that Claude Code lets a Stop hook continue a turn; then the turn ends, and the session is woken."""
SESSIONS_MAX = 256
"""Sessions whose last delivery is remembered; the oldest are forgotten."""
_BUSY = {
    "working": "the session is working; it gets the message at the end of its turn",
    "stuck": "the session seems stuck; it gets the message at the end of its turn",
    "needs_you": "the session waits for an answer in `hivemesh inbox`; it gets the message at the end of its turn",
}
_HELD_BACK = {
    CLAUDE: "no turn has begun yet; after about 8 wake-ups in a row, Claude Code keeps messages until somebody types a prompt there",
    CODEX: "no turn has begun yet; Codex reads its queue every 10 seconds, but after an interruption only when its next turn ends",
}
_LABEL = "(hivemesh say):"

_log = logging.getLogger(__name__)
_NAME = "messages to sessions"


class Sessions(Protocol):
    """This machine's sessions."""

    def listed(self) -> list[SessionState]:
        """Return them."""

    def changes(self) -> trio.MemoryReceiveChannel[None]:
        """Subscribe to their changes."""


def check_text(text: str) -> None:
    """Check the text of a message.

    Raises:
        Usage: It is empty, too long or not Unicode.
    """
    if not text.strip():
        raise Usage("the message is empty")
    if encodable(text) != text or "\0" in text:
        raise Usage("the message is not valid UTF-8 text")
    if len(text.encode()) > TEXT_BYTES_MAX:
        raise Usage(f"the message is longer than {TEXT_BYTES_MAX} bytes", hint="write it to a file, and ask the agent to read that")


def labelled(entries: list[Entry]) -> str:
    """Join messages, each after a line with its source; so none begins with a slash either."""
    sources = (f"your user on {one.message.sender_name}" if one.message.sender else "a rule of your user" for one in entries)
    return "\n\n".join(f"Message from {source} {_LABEL}\n{one.message.text}" for source, one in zip(sources, entries, strict=True))


@dataclass(slots=True)
class _Handover:
    """The last messages that a session got, and how often its present turn was continued."""

    at_ms: int
    entries: list[Entry]
    continued: int


@dataclass(slots=True)
class Delivery:
    """Accepts messages and hands them to the sessions.

    Attributes:
        refusal: Returns the error for a machine that may not speak to sessions here, else None.
        hooked: Lists the agents that have hooks here.
        wake_codex: Gives a text to an idle Codex session by its id; returns whether its turn began, or raises ``MeshError``.
    """

    messages: MessageQueue
    sessions: Sessions
    clock: Callable[[], Now]
    refusal: Callable[[NodeId], Refused | None]
    hooked: Callable[[], list[str]]
    wake_codex: Callable[[str, str], Awaitable[bool]]
    _waiters: list[Key] = field(default_factory=list)
    _waking: set[Key] = field(default_factory=set)
    _last: dict[Key, _Handover] = field(default_factory=dict)

    def pending(self, agent: str, session: str) -> bool:
        """Tell whether a message waits for a session, or is being handed over."""
        return bool(self.messages.waiting((agent, session)))

    def delivered_ms(self, agent: str, session: str) -> int | None:
        """Return the time of the last delivery to a session since the node started."""
        last = self._last.get((agent, session))
        return None if last is None else last.at_ms

    async def queue(self, agent: str, session: str, text: str, *, by: str = "rule", sender: NodeId | None = None) -> Entry:
        """Queue a message of a machine's user or, without a sender, of a rule; returns once it is on disk.

        Raises:
            Refused: The sender lacks the right, the session cannot get messages, or too many wait.
            Usage: The text is invalid.
            StorageFull, Damaged, OurFault: It was not queued.
        """
        if sender is not None and (refused := self.refusal(sender)):
            raise refused
        check_text(text)
        state = self._state((agent, session))
        if state is None or state.body.status == "ended":
            raise Refused("this session has ended", reason="ended")
        if agent not in (CLAUDE, CODEX):
            raise Refused("only sessions of Claude Code and Codex take messages", reason="agent")
        if agent == CLAUDE and agent not in self.hooked() and (agent, session) not in self._waiters and state.source != "hook":
            raise Refused("Claude Code takes messages through hooks, and its machine has none; type there: hivemesh init", reason="no_hooks")
        name = base32(secrets.token_bytes(5))
        return await self.messages.add(Message(name, agent, session, state.body.project, text, sender, by, self.clock().wall_ms))

    async def wait_outcome(self, entry: Entry) -> None:
        """Wait until a message is delivered, unless that is not about to happen."""
        key, began_s = entry.message.key, trio.current_time()
        with trio.CancelScope() as scope:
            while (under_way := entry.taken or entry.state == "handed") or (entry.state == "queued" and not entry.reason and self._is_idle(key)):
                scope.deadline = began_s + (OUTCOME_S if under_way else WAITER_S)
                await self.messages.changed.wait()
        await self.flush()

    def explain(self, entry: Entry) -> str:
        """Say why a message is in its state."""
        key = entry.message.key
        if entry.state != "queued":
            return _HELD_BACK[key[0]] if entry.state == "handed" else entry.reason
        if entry.taken:
            return "it is being handed to the session"
        if busy := _BUSY.get(self._status(key)):
            return busy
        if key[0] == CLAUDE and key not in self._waiters:
            return "no hook waits in this session; it gets the message at the end of its next turn, if it began after `hivemesh init`"
        return entry.reason or "the session gets the message when it is known to be idle"

    def _state(self, key: Key) -> SessionState | None:
        return next((state for state in self.sessions.listed() if (state.body.agent, state.body.session) == key), None)

    def _status(self, key: Key) -> str:
        state = self._state(key)
        return "unknown" if state is None else state.body.status

    def _is_idle(self, key: Key) -> bool:
        return self._status(key) in ("your_turn", "limited")

    def _drop_void(self) -> None:
        """Drop the messages that must no longer be delivered."""
        for entry in self.messages.waiting():
            message = entry.message
            if entry.taken:
                continue
            if self._status(message.key) == "ended":
                self.messages.settle(entry, "dropped", "the session ended")
            elif self.clock().wall_ms - message.at_ms > KEPT_MS:
                self.messages.settle(entry, "dropped", f"it waited for {KEPT_MS // 3_600_000} hours")
            elif message.sender is not None and self.refusal(message.sender):
                self.messages.settle(entry, "dropped", f"{message.sender_name} may no longer speak to sessions here")

    def _take(self, key: Key) -> list[Entry]:
        self._drop_void()
        return self.messages.take(key)

    def _finish(self, entries: list[Entry], state: str, reason: str = "") -> None:
        if state != "queued":
            key = entries[0].message.key
            before = self._last.pop(key, None)
            self._last[key] = _Handover(self.clock().wall_ms, entries, (before.continued if before else 0) + 1)
            if len(self._last) > SESSIONS_MAX:
                del self._last[next(iter(self._last))]
        for entry in entries:
            self.messages.settle(entry, state, reason)

    def _reply(self, entries: list[Entry], state: str) -> HookReply:
        return HookReply(text=labelled(entries), on_taken=lambda taken: self._finish(entries, state if taken else "queued"))

    def observe(self, event: HookEvent) -> None:
        """Confirm a wake-up when a turn begins with it."""
        last = self._last.get((event.agent, event.session))
        if last and event.name == "UserPromptSubmit":
            last.continued = 0
            for entry in last.entries:
                if entry.state == "handed" and _LABEL in event.text:
                    self.messages.settle(entry, "delivered")

    async def at_stop(self, event: HookEvent) -> HookReply:
        """Give a session its messages at the end of a turn."""
        key = (event.agent, event.session)
        must_end = key in self._last and self._last[key].continued >= CONTINUED_MAX
        entries = [] if event.subagent or must_end else self._take(key)
        return self._reply(entries, "delivered") if entries else HookReply()

    async def while_idle(self, event: HookEvent) -> HookReply:
        """Keep Claude Code's background hook until its session is idle and has messages; it also waits through later turns."""
        key = (event.agent, event.session)
        self._waiters.append(key)
        try:
            while not (self.pending(*key) and self._is_idle(key) and (entries := self._take(key))):
                await self.messages.changed.wait()
        finally:
            self._waiters.remove(key)
        return self._reply(entries, "handed")

    async def _wake(self, key: Key, entries: list[Entry]) -> None:
        try:
            self._finish(entries, "delivered" if await self.wake_codex(key[1], labelled(entries)) else "handed")
        except* Exception as group:
            self._finish(entries, "queued", f"{explain('waking a session', group).message}; the node tries again")
            await trio.sleep(RETRY_S)
        self._waking.remove(key)
        self.messages.notify()

    async def flush(self) -> None:
        """Delete ended messages from the disk; after an error the next change tries again."""
        try:
            await self.messages.flush()
        except MeshError as error:
            _log.warning("a message that no longer waits could not be deleted: %s", error.message)

    async def run(self) -> None:
        """Wake idle Codex sessions and delete ended messages, until cancelled."""
        async with open_supervisor(_NAME) as nursery:
            nursery.keep_running(_NAME, self._run_watching)
            await run_supervised(_NAME, self._run_waking, nursery)

    async def _run_waking(self, nursery: Supervisor) -> None:
        while True:
            changed = self.messages.changed
            self._drop_void()
            for key in {entry.message.key for entry in self.messages.waiting()} - self._waking:
                if key[0] == CODEX and self._is_idle(key) and (entries := self.messages.take(key)):
                    self._waking.add(key)
                    nursery.start_soon(self._wake, key, entries)
            await self.flush()
            with trio.move_on_after(RETRY_S if self.messages.waiting() else float("inf")):
                await changed.wait()

    async def _run_watching(self) -> None:
        with self.sessions.changes() as changes:
            async for _ in changes:
                if self.messages.waiting():
                    self.messages.notify()


@asynccontextmanager
async def open_delivery(delivery: Delivery, hooks: Hooks) -> AsyncIterator[Delivery]:
    """Deliver messages while the block runs."""
    hooks.observe(delivery.observe)
    hooks.respond(STOP, delivery.at_stop)
    hooks.respond(IDLE, delivery.while_idle)
    async with open_supervisor(_NAME) as nursery:
        nursery.start_soon(delivery.run)
        yield delivery
    with trio.CancelScope(shield=True):
        await delivery.flush()
