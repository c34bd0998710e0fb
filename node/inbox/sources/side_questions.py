"""The inbox's source for questions that an agent asks without waiting; it takes the answer as a message."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial

from mesh.base.errors import MeshError, Refused
from node.base.agents.parts.prompts import Decision
from node.base.agents.registry import get_agent
from node.base.agents.say_label import without_labels
from node.base.messages.inbox import DIALOG
from node.base.supervisor import Supervisor
from node.hooks.event import HookEvent
from node.hooks.protocol import MAIL_SENTENCE, SESSION_END, USER_PROMPT
from node.inbox.items.call_text import ASKING_TOOL
from node.inbox.items.open_items import OpenItem, OpenItems, SessionKey

SESSION_MAX = 4
"""Such items of one session; a further one closes the oldest."""
_ANSWER = "My answer to your question "


@dataclass(slots=True)
class SideQuestions:
    """Keeps an item for such a question until a person writes to the session, or it ends.

    Attributes:
        tell: Gives a text to a session; returns False if the agent has only queued it.
    """

    items: OpenItems
    supervisor: Supervisor
    tell: Callable[[SessionKey, str], Awaitable[bool]]

    def observe(self, event: HookEvent) -> None:
        """Take a hook's event."""
        if event.subagent or event.interactive is False:
            return
        if event.name == SESSION_END or (event.name == USER_PROMPT and _is_persons(event.text)):
            for one in self._of((event.agent, event.session)):
                self.items.expire(one, "dialog_closed")
        elif event.name == "PostToolUse" and event.complete and (part := get_agent(event.agent).prompts):
            asked = part.side_questions(event.tool, event.tool_input)
            if asked is not None:
                self.supervisor.start_soon(self._open, replace(event, tool=ASKING_TOOL, tool_input=asked))

    def _of(self, session: SessionKey) -> list[OpenItem]:
        return [one for one in self.items if one.is_aside and one.session == session]

    async def _open(self, event: HookEvent) -> None:
        one = await self.items.read(event, DIALOG, 0)
        if not one.item.request.questions:
            return
        one.is_aside, one.send = True, partial(self._send, one.session)
        for old in self._of(one.session)[: 1 - SESSION_MAX]:
            self.items.expire(old, "withdrawn")
        self.items.add(one)

    async def _send(self, session: SessionKey, decision: Decision) -> str:
        if not decision.allowed and not decision.has_reason:
            return "the agent did not wait for this answer, so it was told nothing"
        text = "\n".join(f'{_ANSWER}"{question}": {answer}' for question, answer in decision.answers.items())
        try:
            is_taken = await self.tell(session, text or decision.text)
        except MeshError as error:
            raise Refused(f"the answer was not passed on: {error.message}", reason="ended") from None
        return "" if is_taken else "the agent reads it when its turn is over"


def _is_persons(prompt: str) -> bool:
    """Check that a prompt may answer all open questions: a person wrote it, and not as the answer to one item."""
    return bool(without_labels(prompt)) and MAIL_SENTENCE not in prompt and not prompt.startswith(_ANSWER)
