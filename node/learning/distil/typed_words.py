"""Finds the words that a person typed in a transcript. Everything here blocks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from mesh.base.db import Connection
from node.base.agents.calls import QUESTION_TOOLS
from node.base.agents.formats import sessions_of
from node.base.agents.plain_words import answers_in
from node.base.agents.say_label import DENIED
from node.base.agents.transcript import Row, ToolCall, objects
from node.base.journal import store
from node.base.journal.journal import KEPT_MS, ROWS_MAX
from node.sessions.transcripts.failures_and_corrections import MUTED_MS
from node.sessions.transcripts.reader import each_line, each_row
from node.sessions.transcripts.store import DAY_MS
from node.sessions.transcripts.stored_text import persons_words

_MARKS = ("the user said:", "AskUserQuestion", "request_user_input")
"""Parts of the lines that have no prose, but may have a reason for a No or a question."""


class InboxAnswers(NamedTuple):
    """The times of answers with words in the inbox. A transcript shows them as typed, but a phone may have sent them.

    Attributes:
        known_from_ms: The journal has deleted earlier ones.
    """

    times: tuple[int, ...] = ()
    known_from_ms: int = 0

    def may_have_sent(self, at_ms: int) -> bool:
        """Tell whether an answer of some time may have come through the inbox."""
        return at_ms < self.known_from_ms or any(abs(at_ms - time_ms) <= MUTED_MS for time_ms in self.times)


def inbox_answers(now_ms: int, journal: Connection) -> InboxAnswers:
    """Read them from the journal."""
    rows = store.read_latest(journal, "inbox.answered", 0, {}, ROWS_MAX)
    times = tuple(row.at_ms for row in rows if row.fields.get("text") and row.fields.get("kind") != "proposal")
    for oldest in store.read_after(journal, 0, 1):
        if oldest.at_ms < now_ms - KEPT_MS + DAY_MS or store.first_number_since(journal, 0) != 1:
            return InboxAnswers(times, oldest.at_ms)
    return InboxAnswers(times)


def typed_words(agent: str, path: str) -> Iterator[tuple[Row, str, bool]]:
    """Yield each line with a person's words, these words, and whether they are other than a plain message."""
    lacks_prose = sessions_of(agent).lacks_prose
    questions: dict[str, ToolCall] = {}

    def lines(path: str) -> Iterator[bytes]:
        for _, line in each_line(path):
            if not lacks_prose(line) or any(mark.encode() in line for mark in (*_MARKS, *questions)):
                yield line

    for row in each_row(agent, path, lines):
        if row.helper:
            continue
        questions.update((call.call_id, call) for call in row.calls if call.tool in QUESTION_TOOLS)
        if words := persons_words(row):
            yield row, words, False
        if row.arguments:
            yield row, row.arguments, True
        for result in row.results:
            call = questions.pop(result.call_id, None)
            is_by_hook = result.attributed and result.verdict is None
            if result.feedback and DENIED not in result.feedback:
                yield row, result.feedback, True
            elif call is not None and not result.failed and not is_by_hook:
                yield from ((row, words, True) for words in _own_answers(call, result.output))


def _own_answers(call: ToolCall, output: str) -> Iterator[str]:
    """Yield the answers without the choices that the agent wrote; ticked choices come first, with commas."""
    for question in objects(call.input.get("questions")):
        labels = [f"{option.get('label')}, " for option in objects(question.get("options"))]
        for answer in answers_in(output, str(question.get("question")), str(question.get("id"))):
            rest = f"{answer}, "
            while label := max(filter(rest.startswith, [*labels, "None of the above, "]), key=len, default=""):
                rest = rest.removeprefix(label)
            if rest:
                yield rest.removesuffix(", ")
