"""Matches the words of a search against the messages of a conversation.

A result depends only on the redacted text. Redacting takes far longer than reading, so it is done only for messages
that have the words before it. That changes no result, because what redaction puts in matches nothing.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from itertools import dropwhile

from hive.redaction.redact import PLACEHOLDERS, strip_hidden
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
"""Insertions of redaction: placeholders, the sign of a home folder, and that of a cut."""
_ASCII = bytes(range(128))
_ESCAPED = re.compile(r'["\\/]')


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
    # Whether a leading combining mark is found depends on the character before it, which may be part of a secret.
    words = ("".join(dropwhile(unicodedata.combining, word)) for word in _searched(visible(text)).split())
    return [word for word in words if word]


def line_filter(words: list[str]) -> Callable[[bytes], bool]:
    """Make a test of whether a line of JSON may have a text with all the words, which is cheaper than parsing it."""
    pieces = [piece.encode() for word in words for piece in _ESCAPED.split(word) if piece]

    def may_match(line: bytes) -> bool:
        if all(map(line.lower().__contains__, pieces)) or b"\\u" in line:
            return True
        return not line.isascii() and _may_change(line.translate(None, _ASCII).decode(errors="replace"))

    return may_match


def _may_change(characters: str) -> bool:
    """Return whether the characters beyond ASCII of a text can make it fold to more than its lower case in ASCII."""
    return _folded(strip_hidden(characters)) != characters or any(map(unicodedata.combining, characters))


def title_in(rows: Iterable[Row], redact: Redact) -> str | None:
    """Return a conversation's redacted title, else its first prompt."""
    title = ""
    for row in rows:
        if row.kind is Kind.TITLE:
            title = row.text
        elif row.kind is Kind.PROMPT and not title:
            title = title_of("\n\n".join(prose_in(row)))
    return one_line(redacted_prose(title, redact), 120) or None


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


def last_match(rows: Iterable[Row], words: list[str], period_ms: range, at_ms: int, redact: Redact) -> Message | None:
    """Return a redacted excerpt of the last message of a conversation that has all the words and lies in a period.

    ``at_ms`` is the time of a message for which neither its event nor an earlier one states any.
    """
    held: list[Message] = []
    found = None
    for row in rows:
        at_ms = at_ms if row.at_ms is None else row.at_ms
        for text in prose_in(row):
            if at_ms in period_ms and _has_all(_folded(visible(text)), words):
                held.append(Message(at_ms, row.kind is Kind.PROMPT, text))
        if len(held) >= HELD_MAX:
            found, held = _last_redacted(held, words, redact) or found, []
    return _last_redacted(held, words, redact) or found


def _last_redacted(messages: list[Message], words: list[str], redact: Redact) -> Message | None:
    for one in reversed(messages):
        if (snippet := snippet_of(redacted_prose(one.text, redact), words)) is not None:
            return replace(one, text=snippet)
    return None


def _has_all(text: str, words: Iterable[str]) -> bool:
    return all(word in text for word in words)
