"""The inbox item for a session that goes on spending although it is paused or over its limit."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import partial

from node.inbox.sources.questions import NodeQuestions, Question
from node.limits.budgets.limit_lines import Subject
from node.limits.budgets.questions import described
from node.sessions.status.summary import SessionBody

REPLIES_MAX = 3
"""Times that the use of a session that obeys can still grow: by a reply that was not read yet, by the one that was
under way, and by the one whose call is denied.
"""
SUBAGENT_REPLIES_MAX = 2
"""Further such times for each sub-agent."""
END = "end"
LEAVE = "leave"
_TEXT = (
    "Its tool calls are denied, but it still sends requests to its model.\n"
    f"`{END}` ends the agent; its conversation can be resumed. `{LEAVE}` leaves it running, and does not ask again."
)


@dataclass(slots=True)
class _Watched:
    """A session since its halt.

    Attributes:
        replies_left: Times that its use may still grow without an item.
    """

    tokens: int
    replies_left: int
    is_answered: bool = False


class Overspending:
    """Keeps one item for each such session, until it is answered or the session has ended or is resumed.

    Args:
        questions: The inbox's questions.
        end: Ends a session for a reason, and returns the result in words.
    """

    def __init__(self, questions: NodeQuestions, end: Callable[[Subject, str], Awaitable[str]]) -> None:
        self._questions = questions
        self._end = end
        self._watched: dict[tuple[str, str], _Watched] = {}

    async def update(self, halted: Iterable[SessionBody]) -> None:
        """Take the running sessions that are paused or over a limit now."""
        bodies = {body.key: body for body in halted}
        for key in self._watched.keys() - bodies.keys():
            del self._watched[key]
            self._questions.withdraw(_item_key(*key))
        for key, body in bodies.items():
            tokens = sum(count or 0 for count in (body.input, body.output, body.cache_read, body.cache_write))
            allowed = REPLIES_MAX + SUBAGENT_REPLIES_MAX * len(body.subagents)
            watched = self._watched.setdefault(key, _Watched(tokens, allowed))
            if tokens > watched.tokens:
                watched.tokens = tokens
                watched.replies_left -= 1
            if watched.replies_left < 0 and not watched.is_answered:
                await self._questions.ask_person(self._question(body, watched))

    def _question(self, body: SessionBody, watched: _Watched) -> Question:
        name = described({"agent": body.agent, "session": body.session})
        return Question(
            _item_key(body.agent, body.session),
            "problem",
            f"{name} is paused, but goes on spending",
            _TEXT,
            partial(self._settle, Subject(body.agent, body.session, body.project), watched),
            options=(END, LEAVE),
            project=body.project,
            passes_words=True,  # For its right: to end a session is to control it.
            session=body.session,
        )

    async def _settle(self, subject: Subject, watched: _Watched, option: str, _words: str) -> str:
        watched.is_answered = True
        if option != END:
            return "it keeps running"
        return f"it was {await self._end(subject, 'it went on spending')}"


def _item_key(agent: str, session: str) -> str:
    return f"spends {agent} {session}"
