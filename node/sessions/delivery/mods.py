"""The node's end of the mod in Claude Code's plugin, which submits a text as the user's prompt.

Each process with the mod has a listener (:mod:`node.hooks.mod_listener`) that waits at the hooks' socket.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from mesh.base.recent import put_newest
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import MOD_OFF
from node.hooks.server import LINE_S
from node.sessions.delivery.service import HOOK_START_S, SESSIONS_MAX, Key
from node.sessions.processes.process_scan import AgentProcess

LOOK_S = 0.05


@dataclass(slots=True)
class Mods:
    """The mods of this machine's sessions.

    Attributes:
        consent: Returns whether the person lets the mod submit replies; None if they have not decided.
        on_report: Called when a mod tells the end of a message.
    """

    process_of: Callable[[str, str], AgentProcess | None]
    consent: Callable[[], bool | None]
    on_report: Callable[[HookEvent], None] = lambda event: None
    _listeners: dict[int | None, trio.MemorySendChannel[HookReply]] = field(default_factory=dict)
    _left_s: dict[int | None, float] = field(default_factory=dict)
    _started_s: float = field(default_factory=time.monotonic)

    async def listen(self, event: HookEvent) -> HookReply:
        """Keep a listener until there is a prompt for it."""
        if event.call_id:
            self.on_report(event)
            return HookReply()
        if event.process is None or self.consent() is False:
            return HookReply(MOD_OFF)
        pid = event.process.pid
        if pid in self._listeners:
            return HookReply()
        # Without a buffer, a prompt cannot be left with a listener that has just been cancelled.
        self._listeners[pid], receive = trio.open_memory_channel[HookReply](0)
        try:
            return await receive.receive()
        finally:
            del self._listeners[pid]
            put_newest(self._left_s, pid, time.monotonic(), SESSIONS_MAX)

    def end_if_refused(self) -> None:
        """End all listeners once the person has turned the mod off."""
        if self.consent() is False:
            for listener in self._listeners.values():
                with suppress(trio.WouldBlock):
                    listener.send_nowait(HookReply(MOD_OFF))

    def _pid(self, key: Key) -> int | None:
        process = self.process_of(*key)
        if process is None:
            return None
        return process.pid

    def is_loaded(self, key: Key) -> bool:
        """Tell whether a session's listener waits, or may be about to: after a prompt, or a start of the node."""
        pid = self._pid(key)
        return pid in self._listeners or time.monotonic() < self._left_s.get(pid, self._started_s) + HOOK_START_S

    async def submit(self, key: Key, order: dict[str, object]) -> bool:
        """Give a session's mod a message; returns whether its listener has taken it."""
        outcome, taken = trio.open_memory_channel[bool](1)
        reply = HookReply(tool_input=order, on_taken=outcome.send_nowait)
        with trio.move_on_after(HOOK_START_S) as waiting:
            while self._pid(key) not in self._listeners:  # noqa: ASYNC110
                await trio.sleep(LOOK_S)
            await self._listeners[self._pid(key)].send(reply)
        if waiting.cancelled_caught:
            return False
        # A node that stops must learn this too, or it would send the message again.
        with trio.move_on_after(LINE_S, shield=True):
            return await taken.receive()
        return False
