"""The inbox's own two sources on one table of items, without the records and channels around them."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from mesh.base.clock import Now
from mesh.base.ports import Directory, Member
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody, Answered, WaitingBody
from node.hooks.event import HookEvent, HookReply
from node.inbox.items.open_items import OpenItems
from node.inbox.sources.questions import NodeQuestions
from node.inbox.sources.recovery import Recovery
from node.inbox.sources.sessions import SessionInbox


async def _no_reply(event: HookEvent) -> HookReply:
    return HookReply()


class OwnSources:
    """Sessions and questions; ``rest`` stands for the watcher and the settings."""

    def __init__(
        self, directory: Directory, rest: Any, journal: Journal, claude_dirs: Sequence[Path], clock: Callable[[], Now]
    ) -> None:
        items = OpenItems(rest, journal, {"claude": claude_dirs}, clock)
        self.item = items.item
        self.sessions = SessionInbox(items, directory, rest, journal, rest, lambda: 2, Recovery(os.devnull, _no_reply))
        self.questions = NodeQuestions(items, directory, rest)

    def waiting(self) -> list[WaitingBody]:
        return [*self.sessions.waiting(), *self.questions.waiting()]

    async def answer(self, answer: AnswerBody, answerer: Member) -> Answered | None:
        return await self.sessions.answer(answer, answerer) or await self.questions.answer(answer, answerer)
