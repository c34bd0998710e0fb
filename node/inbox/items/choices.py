"""Questions with choices: their place in an item's text, and the labels that an answer means.

An item carries only the positions of its questions and choices, so its digest covers every word that a screen shows.
An answer carries the numbers of the choices, so the agent gets its own labels back, however they had to be escaped.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from mesh.base.errors import Refused
from node.base.agents.mcp_forms import EMPTY
from node.base.messages.inbox import CHOICES_MAX, QUESTIONS_MAX, ChoiceSpan, Pick, QuestionSpan, Span

CHOICE_MARK = "  - "
SEVERAL_MARK = " (one or more)"

Spans = tuple[QuestionSpan, ...]


@dataclass(frozen=True, slots=True)
class Choice:
    """An answer that a question offers, with its explanation."""

    label: str
    about: str = ""


@dataclass(frozen=True, slots=True)
class Asked:
    """A question in the words of whoever asks it; with ``several`` it takes more than one choice."""

    text: str
    choices: tuple[Choice, ...] = ()
    several: bool = False


class _Writer:
    """Builds a text, and tells where each part stands."""

    def __init__(self) -> None:
        self.parts: list[str] = []
        self._end = 0

    def add(self, text: str, before: str = "", after: str = "") -> Span:
        start = self._end + len(before)
        self.parts += [before, text, after]
        self._end = start + len(text) + len(after)
        return Span(start, start + len(text))

    def finish(self, spans: Sequence[QuestionSpan]) -> tuple[str, Spans]:
        fits = len(spans) <= QUESTIONS_MAX and all(len(one.choices) <= CHOICES_MAX for one in spans)
        return "".join(self.parts), tuple(spans) if fits else ()


def as_lines(questions: Sequence[Asked], *, numbered: bool = False) -> tuple[str, Spans]:
    """Write questions with a line for each choice."""
    writer, spans = _Writer(), []
    for number, question in enumerate(questions, 1):
        if number > 1:
            writer.add("\n")
        text = writer.add(
            question.text, f"{number}. " if len(questions) > 1 else "", SEVERAL_MARK if question.several else ""
        )
        choices = []
        for position, choice in enumerate(question.choices, 1):
            writer.add("\n" + CHOICE_MARK)
            label = writer.add(choice.label, f"{position}. " if numbered else "")
            choices.append(ChoiceSpan(label, writer.add(choice.about, ": ") if choice.about else None))
        spans.append(QuestionSpan(text, question.several, tuple(choices)))
    return writer.finish(spans)


def as_one_line(questions: Sequence[Asked], *, explained: bool) -> tuple[str, Spans]:
    """Write questions as one line, which the item of a task must be."""
    writer = _Writer()
    spans: list[QuestionSpan] = []
    for question in questions:
        text = writer.add(question.text, "; " if spans else "")
        choices: list[ChoiceSpan] = []
        for choice in question.choices:
            label = writer.add(choice.label, ", " if choices else " ")
            about = writer.add(choice.about, " (", ")") if explained and choice.about else None
            choices.append(ChoiceSpan(label, about))
        spans.append(QuestionSpan(text, question.several, tuple(choices)))
    return writer.finish(spans)


def edges(spans: Spans) -> list[int]:
    """List the start and the end of each part, in the order of the text."""
    parts: list[Span | None] = []
    for question in spans:
        parts.append(question.text)
        for choice in question.choices:
            parts += [choice.label, choice.about]
    return [edge for part in parts if part is not None for edge in (part.start, part.end)]


def after_escape(spans: Spans, text: str, escape: Callable[[str], str]) -> Spans:
    """Convert positions in a text to positions in ``escape(text)``."""
    moved, last = {0: 0}, 0
    for edge in edges(spans):
        moved[edge] = moved[last] + len(escape(text[last:edge]))
        last = edge

    def move(span: Span) -> Span:
        return Span(moved[span.start], moved[span.end])

    def move_choice(choice: ChoiceSpan) -> ChoiceSpan:
        return ChoiceSpan(move(choice.label), move(choice.about) if choice.about else None)

    return tuple(QuestionSpan(move(one.text), one.several, tuple(map(move_choice, one.choices))) for one in spans)


def read_spans(text: str, spans: Spans) -> tuple[list[Asked], str] | None:
    """Return the questions in a text, and what follows them; None unless the positions are in order and inside it."""
    found = edges(spans)
    if not found or found != sorted(found) or found[-1] > len(text):
        return None

    def part(span: Span | None) -> str:
        return text[span.start : span.end] if span else ""

    questions = [
        Asked(part(one.text), tuple(Choice(part(each.label), part(each.about)) for each in one.choices), one.several)
        for one in spans
    ]
    return questions, text[found[-1] :].removeprefix(SEVERAL_MARK).removeprefix(")").removeprefix("\n")


def check_picks(questions: Sequence[Asked | QuestionSpan], picks: Sequence[Pick]) -> None:
    """Check that picks answer each question with choices that it has; raises Refused."""
    if len(picks) != len(questions) or not all(pick.choices or pick.words.strip() for pick in picks):
        raise Refused("each question needs one answer", reason="answers")
    for question, pick in zip(questions, picks, strict=True):
        if len(pick.choices) > 1 and not question.several:
            raise Refused("that question takes only one choice", reason="answers")
        for number in pick.choices:
            if not 1 <= number <= len(question.choices):
                raise Refused(
                    f"there is no choice {number}; the question has {len(question.choices)}", reason="answers"
                )


def answers_to(questions: Sequence[Asked], words: str, picks: Sequence[Pick] = ()) -> list[list[str]]:
    """List for each question the labels that a person chose, and then their own words.

    Args:
        questions: The questions as they were asked.
        words: Counts without picks: one line for each question, or else the whole text for all.
        picks: They have passed :func:`check_picks`.
    """
    if picks:
        return [
            [question.choices[number - 1].label for number in pick.choices] + ([pick.words] if pick.words else [])
            for question, pick in zip(questions, picks, strict=True)
        ]
    lines = words.splitlines()
    if len(lines) != len(questions):
        lines = [words] * len(questions)
    return [_named(question, line) for question, line in zip(questions, lines, strict=True)]


def _named(question: Asked, answer: str) -> list[str]:
    """Put the labels of choices in place of their numbers, unless a number could be the answer itself."""
    labels = {str(number): one.label for number, one in enumerate(question.choices, 1)}
    chosen = [labels.get(number.strip(), "") for number in answer.split(",")]
    is_free_field = [*labels.values()] == [EMPTY]
    if not all(chosen) or is_free_field or any(re.search("[0-9]", label) for label in labels.values()):
        return [answer]
    return chosen if len(chosen) == 1 or question.several else [answer]
