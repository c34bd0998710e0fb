"""Terms and BM25 scores, for ranking whole sessions when few messages have all the words of a search."""

from __future__ import annotations

import math
import re
from array import array
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import zip_longest

from mesh.base.db import Connection
from node.base.messages.search import Counts
from node.sessions.search.query import Message, searchable
from node.sessions.transcripts.store import Key
from node.sessions.transcripts.transcript_state import Redact
from query.search.bigrams import is_run, split_question, split_runs
from query.search.question import camel_parts
from query.search.stop_words import stop_words

HASHES_BYTES_MAX = 48 << 20
"""Memory for the terms of ranked sessions; beyond it, the oldest sessions are read again for each ranking."""
_ENTRY_BYTES = 200
_K1 = 1.2
_B = 0.75
_WORD = re.compile(r"(?:[^\W_]|[\u0300-\u036f\u0900-\u0963\u0971-\u0dff]){1,64}")
"""Letters and digits, with accents and the vowel signs of Indic scripts."""
_AS_QUERY = 1
_PORTER = Connection(":memory:").fts5_tokenizer("porter", ["ascii"])

Hashed = dict[tuple[int, int], bytes]
"""The sorted hashes of each message's terms, by the message's time and hash."""


@lru_cache(8_192)
def _stem(word: str) -> str:
    """The stemmer knows only English; in other alphabets the start of a word stands for its stem."""
    return str(next(iter(_PORTER(word.encode(), _AS_QUERY, None)))[-1]) if word.isascii() else word[:5]


def text_terms(redacted: str) -> list[str]:
    """Split a message into terms. In scripts without blanks, one character can be a word too."""
    words = _WORD.findall(split_runs(searchable(f"{redacted} {camel_parts(redacted)}")))
    return [*map(_stem, words), *(word[0] for word in words if len(word) == 2 and is_run(word))]


def question_terms(redacted: str) -> tuple[str, ...]:
    """Return the distinct terms of a question's content words, or of all its words if it has no others."""
    words = _WORD.findall(" ".join(piece for run in split_question(searchable(redacted)) for piece in run))
    ignored = stop_words(words)
    terms = [_stem(word) for word in words if word not in ignored]
    return tuple(dict.fromkeys(terms or text_terms(redacted)))


def count_terms(hashes: bytes, terms: Iterable[str]) -> Counts:
    """Count some terms in the hashes of a message, or in those of a session."""
    return Counts(1, len(hashes) // 8, tuple(hashes.count(array("q", [hash(term)])) for term in terms))


def added(parts: Sequence[Counts]) -> Counts:
    """Add up the totals of sessions or of machines; a session counts once for each term that it has."""
    columns = zip_longest(*([min(count, part.sessions) for count in part.terms] for part in parts), fillvalue=0)
    return Counts(sum(part.sessions for part in parts), sum(part.length for part in parts), tuple(map(sum, columns)))


def score(counts: Counts, totals: Counts) -> float:
    """Return the BM25 score of a text among the sessions of ``totals``."""
    damping = _K1 * (1 - _B + _B * counts.length * totals.sessions / max(totals.length, 1))
    return sum(
        math.log((totals.sessions + 1) / (sessions + 0.5)) * count / (count + damping)
        for count, sessions in zip(counts.terms, totals.terms, strict=False)
        if count
    )


@dataclass(frozen=True, slots=True)
class _Entry:
    last_ms: int
    stamp: object
    hashed: Hashed
    size_bytes: int


@dataclass(slots=True)
class TermCache:
    """The terms of the newest sessions, kept in memory because redaction is slow. It holds no text."""

    entries: dict[Key, _Entry] = field(default_factory=dict)
    _size_bytes: int = 0

    def read(self, key: Key, last_ms: int, stamp: object, messages: Iterable[Message], redact: Redact) -> Hashed:
        """Remember and return a session's terms; only new messages are redacted. For one thread at a time."""
        old = self.entries.get(key) or _Entry(0, None, {}, 0)
        hashed: Hashed = {}
        whole_stamp = None
        try:
            for message in messages:
                name = message.at_ms, hash(message)
                known = old.hashed.get(name)
                hashed[name] = known or array("q", sorted(map(hash, text_terms(message.redacted(redact))))).tobytes()
            whole_stamp = stamp
        finally:  # If the time ran out, the next search goes on from here.
            size_bytes = sum(map(len, hashed.values())) + _ENTRY_BYTES * (len(hashed) + 1)
            self.entries[key] = _Entry(last_ms, whole_stamp, hashed, size_bytes)
            self._size_bytes += size_bytes - old.size_bytes
            while self._size_bytes > HASHES_BYTES_MAX:
                oldest = min(self.entries, key=lambda other: self.entries[other].last_ms)
                self._size_bytes -= self.entries.pop(oldest).size_bytes
        return hashed
