"""Terms and BM25 scores, for ranking whole sessions when few messages have all the words of a search.

A session's length is its number of messages, and a term's frequency the number of messages that have it when they are
redacted. Candidates give an upper bound of that, so most sessions lose before anything of them is parsed or redacted.
Bounds only save work: no count and no order depends on them, and so none depends on a secret.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import zip_longest

from mesh.base.db import Connection
from node.base.messages.search import Counts
from node.sessions.search.candidates import Candidate, Finder, Transcript, literal
from node.sessions.search.query import Message, excerpt, searchable
from node.sessions.show.turns import visible
from node.sessions.transcripts.transcript_state import Redact
from query.search.bigrams import is_run, split_question, split_runs
from query.search.question import camel_parts
from query.search.stop_words import stop_words

FREQUENCY_MAX = 8
"""Messages of a session that count for one term; further ones would add little to its score."""
_SAMPLES = 16
"""The sessions with a term are counted exactly up to twice this number, and then ever fewer are looked at."""
_REMEMBERED_MAX = 256
_K1 = 1.2
_B = 0.75
_WORD = re.compile(r"(?:[^\W_]|[\u0300-\u036f\u0900-\u0963\u0971-\u0dff]){1,64}")
"""Letters and digits, with accents and the vowel signs of Indic scripts."""
_AS_QUERY = 1
_PORTER = Connection(":memory:").fts5_tokenizer("porter", ["ascii"])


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


def term_pattern(term: str) -> bytes:
    """Return a pattern that every text with a term matches, in JSON."""
    if is_run(term):  # A pair of characters may have marks between them.
        return rb"(?:[\xe0-\xe3][\x80-\xbf]{2}){0,4}".join(map(literal, term))
    if not term.isascii() or not term.isalpha():
        return _spellings(term)
    # A word begins after a sign, after an escape such as that of a line end, or with a capital.
    start = rb"(?:(?:[^A-Za-z]|\\[nrtf])%s|%s)" % (term[0].encode(), term[0].upper().encode())
    # Every line has keys such as "input_tokens".
    return start + _spellings(term[1:]) + rb'\w*(?:[^\w"]|"[^:])'


def _spellings(stem: str) -> bytes:
    """Porter's stems may end unlike their words, as in retry, hoping and possibility."""
    for ending, pattern in (("i", b"(?i:i|y)"), ("e", b"(?i:e|ing)"), ("bl", b"(?i:bi?l)")):
        if stem.endswith(ending):
            return literal(stem.removesuffix(ending)) + pattern
    return literal(stem)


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


def _numbers_in(terms: Sequence[str], text: str) -> set[int]:
    # Stemming is slow, and keeps all letters of a stem but the last.
    starts = re.compile("|".join(re.escape(term[:-1] or term) for term in terms))
    words = [word for word in set(text.split()) if not word.isascii() or starts.search(word.lower())]
    present = set(text_terms(" ".join(words)))
    return {number for number, term in enumerate(terms, 1) if term in present}


@dataclass(slots=True)
class Rarity:
    """Counts the sessions that have a term. Once they are many, one session answers for the next few."""

    sessions: int = 0
    skips: int = 0
    _has_term: bool = False

    def add(self, has_term: bool) -> None:
        """Count a session; its answer is needed only if ``skips`` is 0."""
        if self.skips:
            self.skips -= 1
        else:
            self._has_term = has_term
            self.skips = max(0, self.sessions // _SAMPLES - 1)
        self.sessions += self._has_term


class Terms:
    """Counts the terms of one search, which are the first patterns of its finder. For one thread at a time."""

    def __init__(self, terms: Sequence[str], finder: Finder, redact: Redact) -> None:
        self.numbers = range(1, len(terms) + 1)
        self._terms = terms
        self._finder = finder
        self._redact = redact
        # A message is looked at for its term's rarity, its session's score and the excerpt.
        self._redacted = lru_cache(_REMEMBERED_MAX)(partial(Message.redacted, redact=redact))
        self._numbers_in = lru_cache(_REMEMBERED_MAX)(partial(_numbers_in, terms))

    def counts(self, length: int, frequencies: Counter[int]) -> Counts:
        """Return the counts of one session."""
        return Counts(1, length, tuple(min(frequencies[number], FREQUENCY_MAX) for number in self.numbers))

    def count_down(self, candidates: Iterable[Candidate], wanted: Counter[int], *, is_exact: bool = True) -> None:
        """Take one from a term's count in ``wanted`` for each event that has it, and remove it at 0.

        Unless ``is_exact``, nothing is redacted, so more may be found.
        """

        def is_wanted(found: set[int]) -> bool:
            return not found.isdisjoint(wanted)

        for candidate in sorted(candidates, key=lambda candidate: candidate.size):
            if not is_wanted(candidate.found):
                continue
            found: set[int] = set()
            for message in candidate.messages():
                found |= self._found_in(message, is_wanted, is_exact=is_exact)
            wanted -= Counter(found)

    def recount(self, transcript: Transcript, bound: Counts, *, is_exact: bool) -> Counts:
        """Read a session again for its true counts, or for a closer bound of them."""
        limits = +Counter(dict(zip(self.numbers, bound.terms, strict=True)))
        wanted = limits.copy()
        for batch in self._finder.each_batch(transcript):
            self.count_down(batch.candidates, wanted, is_exact=is_exact)
            if not wanted:
                break
        return self.counts(bound.length, limits - wanted)

    def quote(self, transcript: Transcript, totals: Counts) -> Message | None:
        """Return a redacted excerpt of the last of a session's messages with the most and rarest terms."""

        def weight(found: set[int]) -> float:
            return score(Counts(1, 1, tuple(number in found for number in self.numbers)), totals)

        def is_better(found: set[int]) -> bool:
            return bool(found) and weight(found) >= least

        best, best_weight = None, 0.0
        for batch in self._finder.each_batch(transcript):
            least = best_weight
            for candidate in reversed(batch.candidates):
                for message in reversed(candidate.messages()) if is_better(candidate.found) else ():
                    if found := self._found_in(message, is_better, is_exact=True):
                        best, best_weight = message, weight(found)
                        least = math.nextafter(best_weight, math.inf)  # An earlier message must be better.
        rarest_first = [term for _, term in sorted(zip(totals.terms, self._terms, strict=True))]
        return excerpt(best, rarest_first, self._redact) if best else None

    def _found_in(self, message: Message, is_useful: Callable[[set[int]], bool], *, is_exact: bool) -> set[int]:
        """Return the terms that a message has both before and after its redaction; none unless they are useful.

        Each step takes several times as long as the one before.
        """
        found = self._finder.found_in(message)
        if is_exact and is_useful(found):
            self._finder.check()
            found &= self._numbers_in(visible(message.text))
            if is_useful(found):
                found &= self._numbers_in(self._redacted(message))
        return found if is_useful(found) else set()
