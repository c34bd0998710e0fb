"""Gives a session an accepted lesson when a call matches its trigger, once in each context."""

from __future__ import annotations

from functools import partial

import trio

from hive.observation.command_kinds import classify_untrusted
from hive.unit import short_id_of
from mesh.base.recent import put_newest
from node.base.agents.transcript import subject_of
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import PRE_TOOL_USE, SESSION_START, TRIGGERED
from node.hooks.server import Hooks
from node.learning.prompts.hook_files import HookFiles
from node.learning.prompts.lesson_use import CONTEXTS_MAX, LessonUse
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import session_work


class CallLessons:
    """Answers the hooks that have found a trigger."""

    def __init__(self, teacher: Teacher, use: LessonUse, files: HookFiles) -> None:
        self._teacher, self._use, self._files = teacher, use, files
        self._told: dict[tuple[str, str, str], dict[str, str]] = {}
        self._answering = trio.Lock()

    def connect(self, hooks: Hooks) -> None:
        """Begin to answer."""
        hooks.respond(TRIGGERED, self._respond)
        hooks.observe(self._observe)

    def _observe(self, event: HookEvent) -> None:
        if event.name == "PostCompact" or (event.name == SESSION_START and event.reason in ("clear", "compact")):
            self._told.pop((event.agent, event.session, event.subagent), None)

    async def _respond(self, event: HookEvent) -> HookReply:
        keys = [bytes.fromhex(name) for name in dict.fromkeys(event.text.split()) if name in self._files.triggers.state]
        context = event.agent, event.session, event.subagent
        told = self._told.get(context, {})
        put_newest(self._told, context, told, CONTEXTS_MAX)
        # A lookup may only have quoted the error.
        is_lookup = (
            event.reason == "PostToolUse" and not classify_untrusted(subject_of(dict(event.tool_input))).commands
        )
        for key in () if is_lookup or event.reason == PRE_TOOL_USE else keys:
            # The model reads what it is told before a call only with that call's result.
            self._use.failed(key, context, was_reminded=told.get(short_id_of(key), event.call_id) != event.call_id)
        async with self._answering:  # Parallel calls would each be told.
            if not (new := [key for key in keys if short_id_of(key) not in told]):
                return HookReply()
            found = await self._teacher.curriculum(partial(session_work, event.cwd), chosen=new)
            told.update(dict.fromkeys(found.lessons, event.call_id))

        def on_taken(is_taken: bool) -> None:
            if is_taken:
                self._use.told(found.lessons, context)
            for lesson in () if is_taken else found.lessons:
                del told[lesson]

        return HookReply(context=found.text, on_taken=on_taken)
