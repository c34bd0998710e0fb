"""Delivery of texts to this machine's sessions.

A busy session gets a text from its Stop hook, which continues the turn. An idle session is woken by the hook that
waits in its background, or in its agent's own way, such as through a server. The senders keep
their own queues, because ``say`` speaks as the user and mail is quoted data.

The model takes a text from Claude Code's inbox socket for another session's, and the socket never replies. So it
carries only the fixed sentence of mail.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial
from typing import Literal, Protocol

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.recent import put_newest
from node.base.agents.formats import AgentFolders, folder_of, sessions_of
from node.base.agents.parts.sessions import IdleSession
from node.base.config.live import LiveSettings
from node.base.home.paths import Home
from node.base.operations.protocol import peer_of
from node.base.ranked_callbacks import Ranked
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent, HookReply
from node.hooks.gate.pauses import PAUSES, read_brakes
from node.hooks.plugins.receipts import installed_agents
from node.hooks.protocol import IDLE, MAIL_SENTENCE, STOP, USER_PROMPT
from node.hooks.server import Hooks
from node.sessions.processes.process_scan import AgentProcess
from node.sessions.watcher import Watcher

POST_S = 1.0
"""Seconds that Claude Code's inbox socket has to take a line."""
REPEAT_S = 35.0
"""Seconds in which Claude Code drops a message that equals the last one, with a margin."""

CONTINUED_MAX = 8
"""Times in a row that Claude Code lets a Stop hook continue a turn; then the turn ends, and the session is woken."""
GOES_ON_S = 5.0
"""Seconds in which a session whose turn was continued counts as busy, although its last event is the end of a turn."""
HOOK_START_S = 3.0
"""Seconds in which the background hook of Claude Code may still be starting or reconnecting."""
NEXT_WAY_S = 1.2
"""Seconds without a turn after which the next way to a session is tried."""
RETRY_S = 30.0
"""Pause after Codex failed."""
SESSIONS_MAX = 256
"""Sessions whose continued turn or last delivery is remembered; the oldest are forgotten."""

Key = tuple[str, str]
"""Agent and id of a session."""
Outcome = Literal["delivered", "handed", "queued"]
"""End of a wake-up: the turn has begun, the agent has the text but may hold it back, or the agent did not get it."""


async def post_to_inbox(path: str, pid: int | None, line: bytes) -> bool:
    """Write a line to a socket on which that very process listens; returns whether it was written."""
    try:
        with trio.move_on_after(POST_S), trio.socket.socket(socket.AF_UNIX) as connection:
            await connection.connect(path)
            if peer_of(connection) == (os.getuid(), pid):  # type: ignore[arg-type]
                return await connection.send(line) == len(line)
    except (OSError, ValueError):
        return False
    return False


@dataclass(slots=True)
class InboxSockets:
    """The inbox sockets of this machine's sessions."""

    process_of: Callable[[str, str], AgentProcess | None]
    _posted_s: dict[int | None, float] = field(default_factory=dict)

    async def post(self, agent: str, session: str, line: bytes) -> bool:
        """Write a line for a session, unless it would be dropped as a repetition; True if it was written."""
        process, now_s = self.process_of(agent, session), trio.current_time()
        self._posted_s = {pid: at_s for pid, at_s in self._posted_s.items() if now_s - at_s < REPEAT_S}
        if process is None or process.note is None or not process.note.inbox or process.pid in self._posted_s:
            return False
        with trio.CancelScope(shield=True):
            if is_posted := await post_to_inbox(process.note.inbox, process.pid, line):
                self._posted_s[process.pid] = now_s
        return is_posted


class SenderRank(IntEnum):
    """The order in which senders are asked at the end of a turn; the first with a text continues it."""

    SAY = 1
    MAIL = 2


class Sender(Protocol):
    """A queue of texts for sessions."""

    def offer(self, event: HookEvent, continued: int) -> HookReply | None:
        """Return the reply that continues a turn, if any; this sender has continued it ``continued`` times."""


@dataclass(slots=True)
class _Turn:
    continued_by: list[Sender] = field(default_factory=list)
    goes_on_until_s: float = 0.0


@dataclass(slots=True)
class Delivery:
    """The owner of the Stop and Idle hooks, and of the ways to wake a session.

    Attributes:
        is_paused: Tells whether the gate denies a session's calls; senders do not wake such a session.
        has_hooks: Tells whether an agent has hooks here.
        wake_directly: Gives a text to an idle session whose agent has its own way for that; returns whether its turn
            began, or raises ``MeshError``.
        post: Writes a line to the inbox socket of an agent's session; returns whether it did.
        steer: Adds a text to the running turn of a session whose agent has its own way for that, or raises
            ``MeshError``.
        on_idle_hook: Called when a background hook begins to wait.
    """

    is_paused: Callable[[Key], bool]
    has_hooks: Callable[[str], bool]
    wake_directly: Callable[[Key, str], Awaitable[bool]]
    post: Callable[[str, str, bytes], Awaitable[bool]]
    steer: Callable[[Key, str], Awaitable[None]]
    senders: Ranked[Sender] = field(default_factory=Ranked)
    on_idle_hook: list[Callable[[], None]] = field(default_factory=list)
    _turns: dict[Key, _Turn] = field(default_factory=dict)
    _idle_hooks: dict[trio.MemorySendChannel[HookReply], HookEvent] = field(default_factory=dict)
    _hook_came: Wakeup = field(default_factory=Wakeup)

    def observe(self, event: HookEvent) -> None:
        """Start the count of continuations anew at each prompt."""
        if event.name == USER_PROMPT and not event.subagent:
            self._turns.pop((event.agent, event.session), None)

    async def at_stop(self, event: HookEvent) -> HookReply:
        """Continue a turn with the text of the first sender that has one."""
        key = event.agent, event.session
        if event.subagent:
            return HookReply()
        turn = self._turns.get(key) or _Turn()
        turn.goes_on_until_s = 0.0
        for sender in self.senders if len(turn.continued_by) < CONTINUED_MAX and not self.is_paused(key) else ():
            if reply := sender.offer(event, sum(one is sender for one in turn.continued_by)):
                turn = _Turn([*turn.continued_by, sender], trio.current_time() + GOES_ON_S)
                put_newest(self._turns, key, turn, SESSIONS_MAX)
                return reply
        return HookReply()

    def goes_on_until_s(self, key: Key) -> float:
        """Return the time until which a session counts as busy because its turn was continued."""
        return self._turns[key].goes_on_until_s if key in self._turns else 0.0

    async def while_idle(self, event: HookEvent) -> HookReply:
        """Keep Claude Code's background hook until a sender wakes its session; it also waits through later turns."""
        # Without a buffer, a reply cannot be left with a hook that has just been cancelled.
        send, receive = trio.open_memory_channel[HookReply](0)
        self._idle_hooks[send] = event
        try:
            self._hook_came.set()
            for listener in self.on_idle_hook:
                listener()
            return await receive.receive()
        finally:
            del self._idle_hooks[send]

    def _idle_hook(self, key: Key) -> trio.MemorySendChannel[HookReply] | None:
        hooks = (send for send, event in self._idle_hooks.items() if (event.agent, event.session) == key)
        return next((send for send in hooks if send.statistics().tasks_waiting_receive), None)

    def can_wake(self, key: Key) -> bool:
        """Tell whether :meth:`wake` has a way to a session now."""
        return sessions_of(key[0]).wakes or self._idle_hook(key) is not None

    async def wake(self, key: Key, text: str, on_end: Callable[[Outcome], None] = lambda _: None) -> None:
        """Give a text to an idle session. With Claude Code, ``on_end`` is called later, when the hook has its reply.

        Raises:
            MeshError: Codex did not confirm it; ``on_end`` is not called.
        """
        if sessions_of(key[0]).wakes:
            on_end("delivered" if await self.wake_directly(key, text) else "handed")
        elif hook := self._idle_hook(key):
            hook.send_nowait(HookReply(text=text, on_taken=lambda taken: on_end("handed" if taken else "queued")))
        else:
            on_end("queued")

    async def announce(self, key: Key, mode: str, on_sent: Callable[[], None]) -> None:
        """Send the fixed sentence of mail to an idle session, once by each way, as soon as that is open.

        No way confirms that a turn begins, so the caller cancels this when it sees one. ``mode`` is the session's last
        known permission mode.
        """
        part = sessions_of(key[0])
        line = part.inbox_line(MAIL_SENTENCE)
        posted, woken = line is None, False
        unknown_until_s = trio.current_time() + (HOOK_START_S if not (posted or mode) and self.has_hooks(key[0]) else 0)
        while not (posted and woken):
            came, hook = self._hook_came.next(), self._idle_hook(key)
            mode = (hook and self._idle_hooks[hook].mode) or mode
            may_post = (
                mode not in part.inbox_dialog_modes if mode else hook is None and trio.current_time() >= unknown_until_s
            )
            if line and not posted and may_post and await self.post(*key, line):
                posted = True
            elif not woken and self.can_wake(key):
                try:
                    with trio.CancelScope(shield=True):  # The turn can be seen before Codex's server replies.
                        await self.wake(key, MAIL_SENTENCE)
                except MeshError:
                    await trio.sleep(RETRY_S)
                    continue
                woken = True
            else:
                with trio.move_on_after(HOOK_START_S):
                    await came.wait()
                continue
            on_sent()
            await trio.sleep(NEXT_WAY_S)


def _is_paused(gate_dir: str, key: Key) -> bool:
    # The hook's file is the only store of pauses, and can be read before the feature that sets them is open.
    return " ".join(key) in (read_brakes(gate_dir, PAUSES) or {})


def _locate(folders: AgentFolders, live: LiveSettings, watcher: Watcher, key: Key) -> IdleSession:
    agent, session = key
    process = watcher.process_of(agent, session)
    if process is None:
        raise Refused("the session's process was not found")
    folder = folder_of(agent, process.path or "", folders)
    return IdleSession(session, folder, live.current.programs[agent], process.served)


def start_delivery(home: Home, live: LiveSettings, watcher: Watcher, hooks: Hooks) -> Delivery:
    """Begin to answer the Stop and Idle hooks."""
    locate = partial(_locate, live.current.agent_folders, live, watcher)
    delivery = Delivery(
        partial(_is_paused, home.gate_dir),
        lambda agent: agent in installed_agents(home),
        lambda key, text: sessions_of(key[0]).wake(locate(key), text),
        InboxSockets(watcher.process_of).post,
        lambda key, text: sessions_of(key[0]).steer(locate(key), text),
    )
    hooks.observe(delivery.observe)
    hooks.respond(STOP, delivery.at_stop)
    hooks.respond(IDLE, delivery.while_idle)
    return delivery
