"""Matches the words of a search against the messages of a conversation.

A result depends only on the redacted text. Redacting takes far longer than reading, so it is done only for messages
that have the words before it. That changes no result, because what redaction puts in matches nothing.
"""

from __future__ import annotations

import re
import unicodedata
from bisect import bisect_right
from collections.abc import Iterable, Sequence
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


def folded_text(text: str) -> str:
    """Fold a text that is not redacted; it then has all the words that its redacted form has."""
    return _folded(visible(text))


def searchable(text: str) -> str:
    """Fold a redacted text, and remove what redaction has put in."""
    return _folded(_INSERTED.sub(" ", text))


def words_of(text: str) -> list[str]:
    """Return the words of a search; none of them is, or is part of, something that redaction has put in."""
    # Whether a leading combining mark is found depends on the character before it, which may be part of a secret.
    words = ("".join(dropwhile(unicodedata.combining, word)) for word in searchable(visible(text)).split())
    return [word for word in words if word]


def longest_pieces(words: list[str], count: int) -> list[str]:
    """Return the longest parts of some words that JSON spells as they are."""
    pieces = {piece for word in words for piece in _ESCAPED.split(word) if piece}
    return sorted(pieces, key=lambda piece: (-len(piece), piece))[:count]


def may_change(line: bytes) -> bool:
    """Return whether the characters beyond ASCII of a line can make it fold to more than its lower case in ASCII."""
    if line.isascii():
        return False
    characters = line.translate(None, _ASCII).decode(errors="replace")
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


def messages_of(row: Row, at_ms: int, *, commands: bool) -> list[Message]:
    """Return the messages of an event; ``at_ms`` is their time if it states none."""
    at_ms = at_ms if row.at_ms is None else row.at_ms
    messages = [Message(at_ms, row.kind is Kind.PROMPT, text) for text in prose_in(row)]
    for call in row.calls:
        if commands and call.tool.lower() in SHELL_TOOLS:
            messages.append(Message(at_ms, False, call.subject, is_command=True))
    return messages


def excerpt(message: Message, terms: list[str], redact: Redact) -> Message:
    """Cut a redacted message around the first of the terms that it has; a stem's last letter may not be the word's."""
    text = message.redacted(redact)
    snippets = (snippet_of(text, [start]) for term in [*terms, ""] for start in (term, term[:-1] or term))
    return replace(message, text=next(filter(None, snippets), ""))


def last_match(messages: Sequence[Message], words: list[str], redact: Redact) -> Message | None:
    """Return a redacted excerpt of the last prompt or reply that has all the words."""
    for message in reversed(messages):
        if message.is_command or not _has_all(folded_text(message.text), words):
            continue
        if (snippet := snippet_of(message.redacted(redact), words)) is not None:
            return replace(message, text=snippet)
    return None


def _has_all(text: str, words: Iterable[str]) -> bool:
    return all(word in text for word in words)
