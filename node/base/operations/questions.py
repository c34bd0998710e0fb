"""Questions as data.

An operation that needs a decision raises a :class:`Question`. The client shows it, and repeats its call with the answer
in the argument ``answers``. The node remembers nothing in between: an answer names its question by a digest, so it
counts only while the same question would be asked.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from mesh.base.crypto import content_id
from mesh.base.errors import Refused, Usage
from node.base import replies
from node.base.operations.call import Call

YES, NO, CHOOSE = "yes", "no", "choose"
CONFIRMATIONS = ("needs_yes", "untracked", "setup")
"""The questions that ``--yes`` answers, and that the argument ``agreed`` can name."""


class Question(Refused):
    """A refusal that an answer lifts. Its reason is the question's id.

    Args:
        message: The facts, which a caller without a person prints with the hint.
        prompt: The sentence that asks.
        about: The facts that an answer is for. Sizes are left out, since they change while the person reads.
        facts: The hash of ``about`` instead, for a question from another machine.
        is_lasting: The answer is stored for the clone.
        needs_full_rights: A limited caller may not answer it. That holds for every lasting question.
        details: Lines that are shown with it.
        diff: A change that is shown with it.
        paths: The files that it is about.
        pick: What the paths of the choice ``choose`` mean: they alone are sent, or they stay here.
        third_choice: A verb that does not begin with y or n; ``choose`` if there is a ``pick``.
    """

    def __init__(
        self,
        message: str,
        prompt: str,
        *,
        reason: str,
        hint: str = "",
        about: Sequence[object] = (),
        facts: str = "",
        default: str = NO,
        is_lasting: bool = False,
        needs_full_rights: bool = False,
        details: Sequence[str] = (),
        diff: str = "",
        paths: Sequence[replies.SentPath] = (),
        pick: Literal["send", "keep"] | None = None,
        third_choice: str = "",
    ) -> None:
        super().__init__(message, reason=reason, hint=hint)
        self.needs_full_rights = needs_full_rights or is_lasting
        self.facts = facts or _digest(about)
        if pick:
            third_choice = CHOOSE
        self.question: replies.Question = {
            "id": reason,
            "text": f"{message.rstrip('.')}. {prompt}",
            "choices": [YES, NO, third_choice] if third_choice else [YES, NO],
            "default": default,
            "digest": _digest([reason, self.facts]),
            "details": list(details),
            "diff": diff,
            "paths": list(paths),
            "pick": pick,
        }

    def as_refusal(self) -> Refused:
        """Return the same refusal without the question."""
        return Refused(self.message, reason=self.reason, hint=self.hint)


def _digest(values: Sequence[object]) -> str:
    return content_id(json.dumps(list(values)).encode(), size=16).hex()


class Answer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A choice, with the picked paths."""

    choice: str
    paths: Sequence[str] = ()


async def _tell_nobody(_: str) -> None:
    pass


@dataclass(frozen=True, slots=True)
class Answers:
    """The answers that come with a call, and what its caller may answer. By default that is nothing.

    Attributes:
        given: By the digest of their question.
        agreed: Ids of confirmations that count as given, whatever they show.
        is_person: The caller is no agent.
        is_limited: It is a phone, a page or a token that lacks some of the command line's rights.
        asks: A person is there, so a question is worth asking although it has a safe answer.
        note: Shows a note to the caller.
    """

    given: Mapping[str, Answer] = field(default_factory=dict)
    agreed: Collection[str] = ()
    is_person: bool = False
    is_limited: bool = False
    asks: bool = False
    note: Callable[[str], Awaitable[None]] = _tell_nobody

    @property
    def may_store(self) -> bool:
        """True if the caller may give lasting answers."""
        return self.is_person and not self.is_limited

    async def tell(self, notes: Sequence[str]) -> None:
        """Show some notes at once, since a further question may end the call."""
        for note in notes:
            await self.note(note)

    @property
    def may_offer(self) -> bool:
        """True if the lasting questions that have a safe answer are asked."""
        return self.may_store and self.asks

    def stop_at_no(self, message: str) -> None:
        """Refuse a call that brings any no, since its question may no longer come up."""
        if any(answer.choice == NO for answer in self.given.values()):
            raise Refused(message, reason="declined")

    def find(self, question: Question) -> Answer | None:
        """Return the answer that the call brings for a question, if it counts."""
        if not (self.may_store if question.needs_full_rights else self.is_person):
            return None
        if question.reason in self.agreed:
            return Answer(YES)
        answer = self.given.get(question.question["digest"])
        return answer if answer and answer.choice in question.question["choices"] else None

    def require(self, question: Question) -> Answer:
        """Return the answer; without one, raise the question, or a plain refusal for a caller that may not answer."""
        if answer := self.find(question):
            return answer
        if self.may_store if question.needs_full_rights else self.is_person:
            raise question
        raise question.as_refusal()

    def confirm(self, question: Question) -> None:
        """Require a yes."""
        if self.require(question).choice != YES:
            raise question.as_refusal()


NO_ANSWERS = Answers()


def answers_of(call: Call, *, is_applying: bool = False) -> Answers:
    """Read the arguments of a call that concern questions, with ``--yes-executes`` if it applies; raises Usage."""
    try:
        given = msgspec.convert(call.args.get("answers", {}), dict[str, Answer])
    except msgspec.ValidationError as error:
        raise Usage(f"answers has an object with choice and paths for each digest: {error}") from None
    agreed = call.texts("agreed", count_max=len(CONFIRMATIONS) * 2)
    if not set(agreed) <= set(CONFIRMATIONS):
        raise Usage(f"agreed takes the reasons {', '.join(CONFIRMATIONS)}")
    if is_applying and call.flag("yes_executes"):
        agreed = [*agreed, "runs_later"]
    return Answers(
        given,
        agreed,
        is_person=call.agent is None,
        is_limited=call.flag("limited"),
        asks=call.flag("asks"),
        note=call.note,
    )
