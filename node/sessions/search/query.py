"""Matches the words of a search against the messages of a conversation.

A result depends only on the redacted text. Redacting takes far longer than reading, so it is done only for messages
that have the words before it. That changes no result, because what redaction puts in matches nothing.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from itertools import dropwhile

from hive.redaction.redact import PLACEHOLDERS, strip_hidden
from node.base.agents.transcript import Kind, Row, one_line
from node.base.messages.search import SNIPPET_BYTES_MAX
from node.sessions.processes.commands import SHELL_TOOLS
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


def searchable(text: str) -> str:
    """Fold a redacted text, and remove what redaction has put in."""
    return _folded(_INSERTED.sub(" ", text))


def words_of(text: str) -> list[str]:
    """Return the words of a search; none of them is, or is part of, something that redaction has put in."""
    # Whether a leading combining mark is found depends on the character before it, which may be part of a secret.
    words = ("".join(dropwhile(unicodedata.combining, word)) for word in searchable(visible(text)).split())
    return [word for word in words if word]


def line_filter(words: list[str]) -> Callable[[bytes], bool]:
    """Make a test of whether a line of JSON may have a text with all the words, which is cheaper than parsing it."""
    pieces = sorted((piece.encode() for word in words for piece in _ESCAPED.split(word)), key=len, reverse=True)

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
    searched = searchable(line)
    if not _has_all(searched, words):
        return None
    place = searched.find(" ".join(words))
    place = place if place >= 0 else searched.find(max(words, key=len))
    # Folding changes lengths, so the place in the text is that of the longest start which folds to no more.
    at = bisect_right(range(len(line)), place, key=lambda end: len(searchable(line[:end]))) - 1
    start = max(0, at - BEFORE_CHARS)
    start = line.find(" ", start - 1, at) + 1 or start if start else 0
    end = start + SNIPPET_CHARS
    return one_line("…" * (start > 0) + line[start:end] + "…" * (end < len(line)), SNIPPET_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class Message:
    """A prompt, a reply or a command, or an excerpt of one."""

    at_ms: int
    by_person: bool
    text: str
    is_command: bool = False

    def redacted(self, redact: Redact) -> str:
        """Return the text as its turn shows it."""
        return "$ " * self.is_command + redacted_prose(self.text, redact, is_command=self.is_command)


def each_message(rows: Iterable[Row], at_ms: int, *, commands: bool = False) -> Iterator[Message]:
    """Yield a conversation's messages; ``at_ms`` is their time until an event states one."""
    for row in rows:
        at_ms = at_ms if row.at_ms is None else row.at_ms
        for text in prose_in(row):
            yield Message(at_ms, row.kind is Kind.PROMPT, text)
        for call in row.calls:
            if commands and call.tool.lower() in SHELL_TOOLS:
                yield Message(at_ms, False, call.subject, is_command=True)


def excerpt(message: Message, terms: list[str], redact: Redact) -> Message:
    """Cut a redacted message around the first of the terms that it has; a stem's last letter may not be the word's."""
    text = message.redacted(redact)
    snippets = (snippet_of(text, [start]) for term in [*terms, ""] for start in (term, term[:-1] or term))
    return replace(message, text=next(filter(None, snippets), ""))


def last_match(rows: Iterable[Row], words: list[str], period_ms: range, at_ms: int, redact: Redact) -> Message | None:
    """Return a redacted excerpt of the last message of a conversation that has all the words and lies in a period."""
    held: list[Message] = []
    found = None
    for message in each_message(rows, at_ms):
        if message.at_ms in period_ms and _has_all(_folded(visible(message.text)), words):
            held.append(message)
        if len(held) >= HELD_MAX:
            found, held = _last_redacted(held, words, redact) or found, []
    return _last_redacted(held, words, redact) or found


def _last_redacted(messages: list[Message], words: list[str], redact: Redact) -> Message | None:
    for one in reversed(messages):
        if (snippet := snippet_of(one.redacted(redact), words)) is not None:
            return replace(one, text=snippet)
    return None


def _has_all(text: str, words: Iterable[str]) -> bool:
    return all(word in text for word in words)
