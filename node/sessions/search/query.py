"""Matches the words of a search against the messages of a conversation.

A result depends only on the redacted text. Redacting takes far longer than reading, so it is done only for messages
that have the words before it. That changes no result, because what redaction puts in matches nothing.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterable
from dataclasses import dataclass

from hive.redaction.redact import PLACEHOLDERS
from node.base.agents.transcript import Kind, Row, one_line
from node.base.messages.search import SNIPPET_BYTES_MAX
from node.sessions.show.turns import prose_in, redacted_prose, visible
from node.sessions.transcripts.stored_text import title_of
from node.sessions.transcripts.transcript_state import Redact

BEFORE_CHARS = 30
SNIPPET_CHARS = 160
"""Characters of the excerpt in a hit of ``session search``; the rest of the message is left out."""
HELD_MAX = 64
"""Messages that may match and wait to be redacted; then the newest one that does match replaces them."""

_INSERTED = re.compile("|".join([*map(re.escape, sorted(PLACEHOLDERS)), "~", "…"]))
"""What redaction puts in: placeholders, the sign of a home folder, and that of a cut."""


def _folded(text: str) -> str:
    """Remove the differences of case and of Unicode's forms; the Turkish dotted and dotless i count as i."""
    if text.isascii():
        return text.lower()
    folded = unicodedata.normalize("NFKC", text).casefold()
    return folded.replace("\N{LATIN SMALL LETTER DOTLESS I}", "i").replace("i\N{COMBINING DOT ABOVE}", "i")


def _searched(text: str) -> str:
    return _folded(_INSERTED.sub(" ", text))


def words_of(text: str) -> list[str]:
    """Return the words of a search; none of them is, or is part of, something that redaction has put in."""
    return _searched(visible(text)).split()


def snippet_of(redacted: str, words: list[str]) -> str | None:
    """Return an excerpt of a text that has all the words, from where they stand together if they do; else None."""
    line = " ".join(redacted.split())
    searched = _searched(line)
    if not _has_all(searched, words):
        return None
    place = searched.find(" ".join(words))
    place = place if place >= 0 else searched.find(max(words, key=len))
    # Folding changes lengths, so the place in the text is that of the longest start which folds to no more.
    at = bisect_right(range(len(line)), place, key=lambda end: len(_searched(line[:end]))) - 1
    start = max(0, at - BEFORE_CHARS)
    start = line.find(" ", start - 1, at) + 1 or start if start else 0
    end = start + SNIPPET_CHARS
    return one_line("…" * (start > 0) + line[start:end] + "…" * (end < len(line)), SNIPPET_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class Message:
    """A prompt or a reply, or an excerpt of one."""

    at_ms: int
    by_person: bool
    text: str


class ConversationSearch:
    """Finds the last message of one conversation that has all the words and lies in a period.

    Args:
        last_ms: Time of a message for which neither its line nor an earlier one states any.
    """

    def __init__(self, words: list[str], period_ms: range, last_ms: int, redact: Redact) -> None:
        self._words, self._period_ms, self._at_ms, self._redact = words, period_ms, last_ms, redact
        self._held: list[Message] = []
        self._found: Message | None = None
        self._title = ""

    def add(self, row: Row) -> None:
        """Take the next event."""
        self._at_ms = self._at_ms if row.at_ms is None else row.at_ms
        if row.kind is Kind.TITLE:
            self._title = row.text
        for text in prose_in(row):
            self._title = self._title or (title_of(text) if row.kind is Kind.PROMPT else "")
            if self._at_ms in self._period_ms and _has_all(_folded(visible(text)), self._words):
                self._held.append(Message(self._at_ms, row.kind is Kind.PROMPT, text))
        if len(self._held) >= HELD_MAX:
            self.found()

    def found(self) -> Message | None:
        """Return the redacted excerpt of the last match so far."""
        while self._held:
            one = self._held.pop()
            if (snippet := snippet_of(redacted_prose(one.text, self._redact), self._words)) is not None:
                self._found, self._held = Message(one.at_ms, one.by_person, snippet), []
        return self._found

    def title(self) -> str | None:
        """Return the conversation's redacted title, else its first prompt."""
        return one_line(redacted_prose(self._title, self._redact), 120) or None


def _has_all(text: str, words: Iterable[str]) -> bool:
    return all(word in text for word in words)
