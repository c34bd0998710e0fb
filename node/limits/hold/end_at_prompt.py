"""Ends the pause of a person's Stop when they type a prompt at the session's own keyboard.

A hook reports every prompt alike, so only the transcript shows that a person typed one. In doubt the pause stays.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass, field

import trio

from mesh.base.errors import MeshError
from node.base.agents.formats import sessions_of
from node.base.agents.parts.sessions import TypedPrompt
from node.base.messages.hold import SESSION, HoldEnd
from node.base.supervisor import Supervisor
from node.base.system.process_table import process_table
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import ASK_AGAIN, USER_PROMPT
from node.limits.hold.service import Holds
from node.sessions.watcher import Watcher
from node.terminals.keystroke_guard import KeyGuard
from node.terminals.service import Terminals

WRITTEN_S = 2.0
"""Seconds after its hook in which a prompt must appear in the transcript."""
LOOK_S = 0.1
NEAR_MS = 3_000
"""Time after an agent's start, or after keys that HiveMesh sent, in which a prompt may be none of a person's."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class StopEnder:
    """Watches the prompts of stopped sessions."""

    holds: Holds
    watcher: Watcher
    terminals: Terminals
    guard: KeyGuard
    nursery: Supervisor
    _checks: dict[tuple[str, str], trio.Event] = field(default_factory=dict)

    def observe(self, event: HookEvent) -> None:
        """Begin to look for the prompt that a stopped session has got."""
        key = event.agent, event.session
        if event.name != USER_PROMPT or event.subagent or not event.interactive or key in self._checks:
            return
        if self.holds.pauses.of(*key) and sessions_of(event.agent).marks_typed_prompts:
            self._checks[key] = trio.Event()
            self.nursery.start_soon(self._check, event)

    async def before_denial(self, event: HookEvent) -> HookReply:
        """Keep a paused session's call until its prompt is checked; the hook decides again if the pause has ended."""
        key = event.agent, event.session
        if key in self._checks:
            await self._checks[key].wait()
        if self.holds.pauses.of(*key):
            return HookReply()
        return HookReply(ASK_AGAIN)

    async def _check(self, event: HookEvent) -> None:
        try:
            await self._end_stops(event)
        except MeshError as error:
            _log.warning("a prompt did not end the stop of its session: %s", error.message)
        finally:
            self._checks.pop((event.agent, event.session)).set()

    async def _end_stops(self, event: HookEvent) -> None:
        context, target = self.holds.context, f"{event.agent}:{event.session}"
        in_force = context.store.holds().in_force
        # An end names its round, so a stop that is repeated meanwhile stays.
        ends = [
            HoldEnd(one.id, one.round)
            for one in in_force
            if one.is_stop and (one.scope, one.target) == (SESSION, target)
        ]
        if not ends or "member" not in context.directory.me.roles:
            return
        prompt = await _wait_typed_prompt(event, self.holds.learned_ms(target))
        if prompt is not None and self._is_persons(event, prompt):
            await self.holds.end(ends)

    def _is_persons(self, event: HookEvent, prompt: TypedPrompt) -> bool:
        """Rule out what the agent also marks as typed: a prompt that it was started with, and keys from HiveMesh."""
        state = self.watcher.hook_state(event.agent, event.session)
        if event.process is None or (state and prompt.at_ms < state.started_ms + NEAR_MS):
            return False
        arguments = process_table().command(event.process.pid)[0]
        if prompt.text.strip() in map(str.strip, arguments):
            return False
        return self.terminals.running(event.session) is None or prompt.at_ms > self.guard.sent_keys_ms() + NEAR_MS


async def _wait_typed_prompt(event: HookEvent, after_ms: int) -> TypedPrompt | None:
    with trio.move_on_after(WRITTEN_S):
        while True:
            prompt = await trio.to_thread.run_sync(sessions_of(event.agent).last_typed_prompt, event.transcript)
            if prompt is not None and prompt.at_ms > after_ms:
                return prompt
            await trio.sleep(LOOK_S)
    return None
