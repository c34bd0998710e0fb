"""Messages between machines of one owner about the inbox items of sessions: tags 102 to 109."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Id32, Range, Registry, Size, added_later

WHOLE_BYTES_MAX = 128 * 1024
"""Bytes of an item's text that other machines can fetch; a longer item can be allowed only on its own machine."""
CHUNK_BYTES = 48 * 1024
"""Bytes of an item's text in one message."""
FIELD_BYTES_MAX = 256
"""Bytes of an item's folder, of the gate's reason and of the command that opens its session; the rest is cut off."""
ANSWERERS_MAX = 32
"""Machines of ``sessions.answer_from`` that an item lists; further ones can answer, but their inbox does not say so."""
REASONS_MAX = 8
"""Reasons of an item's advice; further ones are left out."""
EDIT = "edit"
"""Option of a proposal whose first line a person may rewrite; screens then offer that line as the answer."""
OPTIONS_MAX = 8
"""Options that an item lists; further ones can be typed."""
OPTION_BYTES_MAX = 24
"""Bytes of a listed option; a longer one can only be typed."""
QUESTIONS_MAX = 16
"""Questions of an item whose positions it carries; an item with more is answered in words."""
CHOICES_MAX = 64
"""Choices of one question, in the same way."""
HINTS_MAX = 16
LASTING_MAX = 4
"""Lasting choices of an item; an agent has at most one of each kind."""
LASTING_LABEL_BYTES_MAX = 200
"""Bytes of the label of a lasting choice; one with a longer label is left to the agent's own dialog."""
SCORE_ZERO = 1 << 30

DIALOG = "dialog"
"""Mode of an item whose agent's hook waits for the answer."""
PASS = "pass"
"""Mode of an item whose call was denied for now; the answer applies when the agent repeats the call."""
THERE = "there"
"""Mode of an item that can be answered only in the agent's own dialog."""
SCREEN = "screen"
"""Mode of an item that was read from the picture of a terminal, and whose answer is typed there."""
PROPOSAL = "proposal"
"""Mode and kind of a proposed rule, which can be accepted only on the session's machine."""
PROBLEM = "problem"
"""Mode and kind of a warning, which can only be dismissed."""
DECISION = "decision"
"""Mode of an item of the node itself, such as a job's, which takes an option or words."""
PERMISSION = "permission"
"""Kind of the item in which an agent asks to use a tool."""
QUESTION = "question"
"""Kind of the item that is answered with text."""
GATE = "gate"
"""Kind of the item by which a plan is approved."""
OUTSIDE, INSIDE, EITHER = "outside", "inside", "either"
"""Places of an agent with regard to a sandbox; with the last, the words IN_SANDBOX after an option ask for one."""
IN_SANDBOX = "sandbox"

_Word = Annotated[str, Size(0, 16)]
_Field = Annotated[str, Size(0, FIELD_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class Span:
    """Part of an item's text, counted in code points."""

    start: Annotated[int, Range(0, 1 << 31)]
    end: Annotated[int, Range(0, 1 << 31)]


@dataclass(frozen=True, slots=True)
class ChoiceSpan:
    """Place of a choice's label and explanation."""

    label: Span
    about: Span | None


@dataclass(frozen=True, slots=True)
class QuestionSpan:
    """Place of a question and its choices; with ``several`` it takes more than one of them."""

    text: Span
    several: bool
    choices: Annotated[tuple[ChoiceSpan, ...], Count(CHOICES_MAX)]


@dataclass(frozen=True, slots=True)
class Pick:
    """Answer to one question: the numbers of choices, from 1, and the person's own words."""

    choices: Annotated[tuple[Annotated[int, Range(1, CHOICES_MAX)], ...], Count(CHOICES_MAX)]
    words: Annotated[str, Size(0, 4096)] = ""


@dataclass(frozen=True, slots=True)
class Lasting:
    """A yes that the agent offers and that also holds for later calls: its kind, and all that it grants."""

    name: _Word
    label: Annotated[str, Size(1, LASTING_LABEL_BYTES_MAX)]


QuestionSpans = Annotated[tuple[QuestionSpan, ...], Count(QUESTIONS_MAX)]
Picks = Annotated[tuple[Pick, ...], Count(QUESTIONS_MAX)]


@dataclass(frozen=True, slots=True)
class SessionRequest:
    """Further fields of a ``waiting`` record that belongs to an ordinary session.

    Attributes:
        mode: The way in which an answer takes effect: DIALOG, PASS, THERE, SCREEN, PROPOSAL, PROBLEM or DECISION.
        form: Format of the item's text: ``command``, ``diff`` or ``text``.
        why: The gate's reason for asking, or empty.
        opener: Command that opens the session on its machine, or empty.
        terminal: Device of the session's terminal, or empty.
        until_ms: End of the time in which the inbox takes an answer; 0 for as long as the dialog stands.
        questions: Number of questions, each of which needs an answer.
        text_bytes: Size of the whole text.
        withheld: Reason why the whole text cannot be fetched: ``secret``, ``size`` or empty.
        answerers: First bytes of the ids of the machines that may allow it; only a hint for their inboxes. For a
            decision, none means all.
        options: Words that answer a decision.
        modes: For a plan: the modes in which the session can go on after a yes; the first one is that of a plain yes.
        yes_label: Says what a yes to a proposal does, for its button; or empty.
        takes_choice: Its dialog is open in a HiveMesh terminal, so the words of a yes name a choice there.
        takes_lasting: The ``answerers`` may also give a lasting yes; only a hint as well.
        no_rule: No ``allow`` rule can cover exactly its call.
        covers_tool: Its ``allow`` rule covers all calls of its tool.
        lasting: The agent's own lasting choices.
        agent_reason: The agent's reason for asking, or empty.
        starts: If a yes starts an agent or lets it begin: where that runs; OUTSIDE, INSIDE or EITHER.
        says: A yes only tells a running session to go on, as a message could.
        raises_limit: A yes only allows a stated further amount under a limit of the machine's user.
        introduces: The new machine that a yes gives the right ``sessions``, or empty.
        inherited: The rights that this new machine has already, and that a no ends.
        wakes: A yes sets idle sessions to work, if the answer says that it may.
        effect: A sentence about what a yes does beyond the item's text, or empty.
        subagent: Name of the sub-agent that asks, or empty.
        hint_lines: Indices of the text's lines that only name commands for a shell; the page shows them on request.
        waives: The folder in which deletions need no copy after an "always"; or empty.
        from_outsider: Its text is a stranger's, or the reply to one. Only a person's screen gets it.
        is_quiet: It sends no notification.
    """

    mode: _Word
    agent: _Word
    project: Annotated[str, Size(0, 64)] = ""
    folder: _Field = ""
    form: _Word = "text"
    why: _Field = ""
    opener: _Field = ""
    terminal: Annotated[str, Size(0, 32)] = ""
    until_ms: Annotated[int, Range(0, (1 << 47) - 1)] = 0
    questions: Annotated[int, Range(0, 1 << 31)] = 0
    text_bytes: Annotated[int, Range(0, 1 << 31)] = 0
    withheld: _Word = ""
    answerers: Annotated[tuple[Annotated[bytes, Size(4, 4)], ...], Count(ANSWERERS_MAX)] = ()
    options: Annotated[tuple[Annotated[str, Size(0, OPTION_BYTES_MAX)], ...], Count(OPTIONS_MAX)] = added_later(())
    modes: Annotated[tuple[_Word, ...], Count(OPTIONS_MAX)] = added_later(())
    yes_label: Annotated[str, Size(0, 64)] = added_later("")
    takes_choice: bool = added_later(False)
    takes_lasting: bool = added_later(False)
    no_rule: bool = added_later(False)
    lasting: Annotated[tuple[Lasting, ...], Count(LASTING_MAX)] = added_later(())
    agent_reason: _Field = added_later("")
    starts: _Word = added_later("")
    says: bool = added_later(False)
    raises_limit: bool = added_later(False)
    introduces: Annotated[bytes, Size(0, 16)] = added_later(b"")
    inherited: Annotated[tuple[_Word, ...], Count(8)] = added_later(())
    wakes: bool = added_later(False)
    effect: _Field = added_later("")
    subagent: Annotated[str, Size(0, 64)] = added_later("")
    hint_lines: Annotated[bytes, Size(0, HINTS_MAX)] = added_later(b"")
    waives: _Field = added_later("")
    covers_tool: bool = added_later(False)
    from_outsider: bool = added_later(False)
    is_quiet: bool = added_later(False)


@dataclass(frozen=True, slots=True)
class AdviceReason:
    """One reason of an advice; ``lesson`` and ``owner`` are empty if no lesson is behind it."""

    lesson: Annotated[str, Size(0, 32)]
    owner: Annotated[str, Size(0, 64)]
    text: _Field


@dataclass(frozen=True, slots=True)
class ItemAdvice:
    """The advice that an item's machine gives to the person who answers it.

    Attributes:
        advice: ``allow``, ``deny``, ``ask``, or ``none`` if the reasons only annotate.
        score: The score in thousandths, plus SCORE_ZERO.
    """

    advice: _Word
    score: Annotated[int, Range(0, 2 * SCORE_ZERO)]
    because: Annotated[tuple[AdviceReason, ...], Count(REASONS_MAX)]

    def sentence(self) -> str:
        """Format it as one line for the agent's terminal."""
        opening = "HiveMesh" if self.advice == "none" else f"HiveMesh advises {self.advice}"
        return f"{opening}: {'; '.join(one.text for one in self.because[:3])}"

    def json(self) -> dict[str, object]:
        """Convert it to the object of ``rule test --lessons``."""
        because = [{"lesson": one.lesson or None, "owner": one.owner or None, "text": one.text} for one in self.because]
        return {"advice": self.advice, "score": (self.score - SCORE_ZERO) / 1000, "because": because}


@dataclass(frozen=True, slots=True)
class AskWhole:
    """Request for the whole text of an item. The reply is a :class:`Whole` in chunks, or nothing if the item is gone or
    withheld.
    """

    request: Id16


@dataclass(frozen=True, slots=True)
class Whole:
    """Uncut texts of an item, and the digest without which it cannot be allowed."""

    what: Annotated[str, Size(0, WHOLE_BYTES_MAX)]
    command: Annotated[str, Size(0, WHOLE_BYTES_MAX)]
    digest: Id32
    asked: QuestionSpans = ()


@dataclass(frozen=True, slots=True)
class WholeChunk:
    """Part of an encoded :class:`Whole`."""

    data: Annotated[bytes, Size(1, CHUNK_BYTES)]


@dataclass(frozen=True, slots=True)
class AskHooks:
    """Question whether a machine has hooks."""


@dataclass(frozen=True, slots=True)
class HooksState:
    """Reply to :class:`AskHooks`: true if at least one agent there has them."""

    installed: bool


INBOX_MESSAGES = Registry({102: AskWhole, 103: WholeChunk, 104: AskHooks, 105: HooksState})
"""Messages on channels with purpose 102 only."""
