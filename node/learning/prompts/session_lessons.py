"""Gives each new context of a session its lessons once, and each of its sub-agents.

A hook waits only briefly. If the node was too busy at the start, the lessons go with the session's next prompt.
"""

from __future__ import annotations

from functools import partial

from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import SESSION_START, SUBAGENT_START, USER_PROMPT
from node.hooks.server import Hooks, ReplyRank
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import session_work, with_instructions

UNTAUGHT_MAX = 256
"""Sessions that still wait for their lessons; for a further one, the oldest gets none."""
TRIES_MAX = 3
"""Hooks of one session that may give up waiting for its lessons; then it gets none."""
_NEW_CONTEXT = ("", "startup", "clear", "compact")
"""Sources of a start. A resumed or forked conversation still has its lessons."""


class SessionLessons:
    """Responder to the hooks at a session's start and prompts."""

    def __init__(self, teacher: Teacher) -> None:
        self._teacher = teacher
        self._tries: dict[tuple[str, ...], tuple[int, list[bytes]]] = {}

    def connect(self, hooks: Hooks) -> None:
        """Begin to answer."""
        for name in (SESSION_START, USER_PROMPT):
            hooks.add_responder(name, self._respond, ReplyRank.LESSONS)
        hooks.add_responder(SUBAGENT_START, self._respond_to_subagent, ReplyRank.LESSONS)

    async def _respond_to_subagent(self, event: HookEvent) -> HookReply:
        """Tell exported lessons too, since some kinds of sub-agents load no instruction file."""
        curriculum = await self._teacher.curriculum(partial(session_work, event.cwd))
        return HookReply(text=curriculum.text)

    async def _respond(self, event: HookEvent) -> HookReply:
        key = event.agent, event.session, event.subagent
        left, chosen = self._tries.pop(key, (0, []))
        if event.name == SESSION_START and event.reason in _NEW_CONTEXT:
            left, chosen = TRIES_MAX, []
        if not left:
            return HookReply()
        self._tries[key] = left - 1, chosen
        if len(self._tries) > UNTAUGHT_MAX:
            del self._tries[next(iter(self._tries))]
        curriculum = await self._teacher.curriculum(partial(with_instructions, event), chosen=chosen)
        return HookReply(text=curriculum.text, on_taken=partial(self._settle, key, curriculum.keys))

    def _settle(self, key: tuple[str, ...], lessons: tuple[bytes, ...], taken: bool) -> None:
        if taken:
            self._tries.pop(key, None)
            self._teacher.on_told(lessons, key)
