"""Second stage of the lexical search: orders the best candidates by where the question's words stand in them.

It also decides whether there is an answer at all. There are no hand-written synonyms: they improve known questions and
make unseen ones worse.
"""

from __future__ import annotations

import itertools
import math
import re
import unicodedata
from collections.abc import Mapping, Sequence
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

from query.search.bigrams import has_run, is_run
from query.search.literals import VERSION, Literal
from query.search.question import camel_parts
from query.search.rank.intents import Intent
from query.search.rank.plan import Plan
from query.search.rank.priors import PATH_WEIGHTS, path_classes
from query.search.stop_words import MINOR_WORDS, stop_words

RESCORED = 16
"""Candidates that the second stage orders; further ones follow them in the order of the first."""
READ_CHARS = 1_200
"""Start of a span that the second stage reads; words after it count only in the first stage."""
LEAD_CHARS = 250
"""Position in a span at which a word counts half as much as at its start."""
STEM_WEIGHT = 0.7
FORM_WEIGHT = 1.0
"""Weights of the share of the question that stands early in a span: in any form, and in the form that was typed."""
MINOR_WEIGHT = 0.8
MINOR_HEADING_WEIGHT = 0.5
"""Weights of stop words such as "own" or "before": for their share of the question in a text, and for one in a heading.
"""
ABBREVIATION_WEIGHT = 1.5
"""Weight of the share of the question's words that a heading shortens, as ``max_len`` does "maximum length"."""
FILE_POWER = 0.2
"""Exponent of the support that a span gets from the other candidates of its file."""
HEADING_WEIGHT = 0.3
"""Weight of the share of the heading that the question contains."""
TITLE_WEIGHT = 0.5
"""Further weight of a heading that is the question."""
PAIR_WEIGHT = 1.2
"""Weight of the share of neighbouring words of the question that are also neighbours in the text."""
PAIRS_MAX = 12
EXACT_FACTOR = 3.0
OTHER_SCRIPT_FACTOR = 0.6
REPEAT_FACTOR = 0.5
NAMESAKE_FACTOR = 0.6
"""Factors for each better span of the same section, and for each with the same heading in any file."""
ROLE_SCORE = 100.0
"""Score of a role of strength 1 for a question that is nothing but an intent; words alone score far less."""
COVERAGE_BASE = -2.85
UNKNOWN_WEIGHT = 1.6
FAMILIARITY_WEIGHT = 0.5
"""Terms of the share of the question's claims that an answer must contain. It rises with the share of words that the
project never uses, and falls with ``Plan.familiarity``. Fitted by logistic regression on questions with and without an
answer."""
COVERAGE_MIN, COVERAGE_MAX = 0.1, 0.8
"""Bounds of that share."""
JUDGED = 10
"""Best spans that decide whether there is an answer."""

_SCORE = itemgetter(0)
_PLAIN = bytes(byte if byte > 127 or chr(byte).isalnum() else 32 for byte in range(256)).lower()
_NAME_PARTS = re.compile(rb"[A-Z]?[a-z]{2,}|[A-Z]{2,}|[\x80-\xff]{1,4}")
_SEPARATOR = re.compile(r"::|[.#/]")


class Candidate(NamedTuple):
    """A span that the first stage found, with its score, the mask of the plan's phrases in it and the strength of its
    role.
    """

    row: int
    score: float
    mask: int
    role: float
    path: str
    start: int
    kind: str
    heading: str
    trail: str
    text: str


class Ranker:
    """Scores candidates for one question.

    Args:
        text: The question in normal form.
        plan: Its plan.
        stems: For each word of the question and of the plan, the beginning that its inflections share.
        literals: Its literals.
        intent: Its intent, if any.
    """

    def __init__(
        self, text: str, plan: Plan, stems: Mapping[str, str], literals: Sequence[Literal], intent: Intent | None
    ) -> None:
        self._plan, self._literals = plan, literals
        self._intent = intent if intent is not None and intent.is_whole else None
        self._words = [(share, _needle(stems[word]), *_forms(word)) for word, (_, share) in plan.words.items()]
        self._is_ascii, self._is_unspaced = text.isascii(), has_run(text)
        words = _plain(text).split()[: PAIRS_MAX + 1]
        self._minor = [f" {word} " for word in dict.fromkeys(words) if word in MINOR_WORDS]
        self._minor_boost = MINOR_WEIGHT / max(1, len(self._minor) + len(stems))
        self._abbreviations = (
            {stem[:end] for stem in stems.values() for end in range(3, len(stem))} - stop_words(()) - set(stems)
        )
        self._abbreviation_boost = ABBREVIATION_WEIGHT / max(3, len(stems))
        masks = {word: mask for word, (mask, _) in plan.words.items()}
        self._pairs = [
            (masks.get(first, -1), masks.get(second, -1), f" {first} {stems.get(second, second + ' ')}")
            for first, second in itertools.pairwise(words)
            if first in masks or second in masks
        ]
        if self._is_unspaced:
            self._pairs = [
                (-1, -1, _plain(text[at : at + 3])[1:-1]) for at in range(0, min(len(text) - 2, 2 * PAIRS_MAX), 2)
            ]
        self._pair_boost = PAIR_WEIGHT / (len(self._pairs) + 2)
        self._is_spaced = not self._is_unspaced and len(words) > len(plan.words) + 1

    def order(self, candidates: Sequence[Candidate]) -> list[tuple[float, Candidate]]:
        """Order the first stage's candidates, without copies; the start of the order does not depend on
        their number.
        """
        best = candidates[:RESCORED]
        scored = sorted(zip(map(self._score, best, _supports(best)), best, strict=True), key=_SCORE, reverse=True)
        namesakes: dict[str, list[tuple[str, str]]] = {}
        for at, (score, one) in enumerate(scored):
            if better := namesakes.setdefault(one.heading or one.path, []):
                scored[at] = (
                    score * NAMESAKE_FACTOR ** len(better) * REPEAT_FACTOR ** better.count((one.path, one.trail)),
                    one,
                )
            better.append((one.path, one.trail))
        scored.sort(key=_SCORE, reverse=True)
        scored += [(min(one.score, scored[-1][0]), one) for one in candidates[RESCORED:]]
        kept = []
        texts: dict[str, list[str]] = {}
        for score, one in scored:
            seen = texts.setdefault(one.heading, [])
            if not seen or (one.text not in seen and "old" not in path_classes(one.path)):
                kept.append((score, one))
                seen.append(one.text)
        return kept

    def is_answer(self, ordered: Sequence[tuple[float, Candidate]]) -> bool:
        """Return whether the best spans answer the question, rather than only share some words with it."""
        best = [one for _, one in ordered[:JUDGED]]
        if self._intent is not None and best and "changelog" in path_classes(best[0].path):
            return False
        if best and self.is_exact(best[0]):
            return True
        unknown = sum(share for mask, share in self._plan.claims if not mask)
        least = COVERAGE_BASE + UNKNOWN_WEIGHT * unknown - FAMILIARITY_WEIGHT * self._plan.familiarity
        least = min(max(least, COVERAGE_MIN), COVERAGE_MAX)
        return any(sum(share for mask, share in self._plan.claims if mask & one.mask) >= least for one in best)

    def is_exact(self, best: Candidate) -> bool:
        """Return whether a span answers by its role, a literal or a pasted message, so that no other order can be
        better.
        """
        if self._intent is not None and best.role:
            return True
        return bool(best.mask & self._plan.message) or any(
            self._exactness(literal, best) >= EXACT_FACTOR for literal in self._literals
        )

    def _score(self, one: Candidate, support: float) -> float:
        if self._intent is not None and one.role:
            is_other = not all(
                _needle(word[:4]) in _plain(f"{one.text} {one.heading}") for word in self._intent.qualifiers
            )
            return ROLE_SCORE * one.role * (0.5 if is_other else 1.0) * self._language(one)
        heading, names, parts = _name(one.kind, one.heading)
        text = heading + _plain(one.text[:READ_CHARS], self._is_ascii)
        boost = self._word_boost(text, heading, parts, one.kind == "section")
        for form in self._minor:
            if form in text:
                boost += self._minor_boost + MINOR_HEADING_WEIGHT * (form in heading)
        if not self._abbreviations.isdisjoint(names):
            boost += self._abbreviation_boost * len(self._abbreviations.intersection(names))
        for first, second, pair in self._pairs:
            if first & one.mask and second & one.mask and pair in text:
                boost += self._pair_boost
        score = one.score * support * math.exp(boost)
        if self._is_unspaced or not heading.isascii():
            score *= self._language(one)
        return score * max(self._exactness(literal, one) for literal in self._literals) if self._literals else score

    def _word_boost(self, text: str, heading: str, parts: int, is_section: bool) -> float:
        """Weigh the places and forms of the question's words in a plain text that starts with its heading of ``parts``
        words.
        """
        boost, named = 0.0, 0
        for share, needle, form, plural in self._words:
            if (at := text.find(needle)) >= 0:
                boost += STEM_WEIGHT * share / (1 + at / LEAD_CHARS)
                named += at < len(heading)
                if (is_section and plural in heading) or (at := text.find(form, at - 1 if at else 0)) >= 0:
                    boost += FORM_WEIGHT * share / (1 + at / LEAD_CHARS)
        if named:
            boost += HEADING_WEIGHT * named / max(named, parts)
            if is_section and named == len(self._plan.claims) >= parts - (named > 1):
                boost += TITLE_WEIGHT
        return boost

    def _language(self, one: Candidate) -> float:
        """Prefer text in the script of the question; for its readers a translation is as good as the original."""
        if self._is_unspaced:
            if not has_run(one.text):
                return OTHER_SCRIPT_FACTOR
            return 1 / PATH_WEIGHTS["translation"] if "translation" in path_classes(one.path) else 1.0
        return OTHER_SCRIPT_FACTOR if self._is_spaced and has_run(one.heading) else 1.0

    def _exactness(self, literal: Literal, one: Candidate) -> float:
        """Prefer the release, definition or file that a literal names; a symbol counts by its share of the question."""
        if literal.kind == "version":
            versions = VERSION.findall(f"{one.heading} {one.trail}")
            places = [at for at, version in enumerate(versions) if version in (literal.text, f"{literal.text}.0")]
            return 1.0 if not places else EXACT_FACTOR if places[0] else EXACT_FACTOR**2
        if "." in literal.text and f"/{one.path.lower()}".endswith(f"/{literal.text}"):
            return EXACT_FACTOR**2
        ours = _SEPARATOR.split(literal.text)
        theirs = _SEPARATOR.split(one.heading.lower().partition("(")[0].strip("`<>!$@-. ").partition("`")[0])
        if ours[-1] != theirs[-1]:
            return 1.0
        share = sum(self._plan.words[word][1] for word in set(literal.phrase.split()) if word in self._plan.words)
        return math.pow(EXACT_FACTOR, share * (1.5 if ours[-len(theirs) :] == theirs[-len(ours) :] else 0.5))


def _supports(best: Sequence[Candidate]) -> list[float]:
    """Compute a factor for each candidate from the others of its file: a page about the subject matches in
    many places.
    """
    files: dict[str, float] = {}
    squares = [(one.path, (one.score / best[0].score) ** 2) for one in best]
    for path, square in squares:
        files[path] = files.get(path, 1.0) + square
    return [(files[path] - square) ** FILE_POWER for path, square in squares]


@lru_cache(4096)
def _name(kind: str, heading: str) -> tuple[str, list[str], int]:
    """Return a span's own name as a plain text and as words, both with the parts of camel case, and its length in
    words.
    """
    own = (
        heading
        if kind == "section"
        else heading.partition(" (")[0]
        if kind == "fact"
        else _SEPARATOR.split(heading)[-1]
    )
    plain = _plain(f"{own} {camel_parts(own)}")
    return plain, plain.split(), len(_NAME_PARTS.findall(_folded(own).encode()))


def _folded(text: str) -> str:
    return unicodedata.normalize("NFC", text)


def _plain(text: str, is_for_ascii: bool = False) -> str:
    """Turn a text into lower-case words between blanks, in which a search for substrings is far faster than a
    tokenizer.

    Other characters are left undecoded if only ASCII will be searched for.
    """
    if is_for_ascii or text.isascii():
        return f" {text} ".encode().translate(_PLAIN).decode("latin-1")
    return f" {_folded(text).lower()} ".encode().translate(_PLAIN).decode()


def _forms(word: str) -> tuple[str, str]:
    """Return the substrings that show a word as it was typed, and the plural that a heading would have."""
    return word if is_run(word) else f" {word} ", f" {word[:-1]}ies " if word.endswith("y") and word[
        -2:-1
    ] not in "aeou" else f" {word}s "


def _needle(stem: str) -> str:
    """Return the substring that shows a word in a plain text; a short one must begin a word there."""
    return f" {stem}" if len(stem) < 4 and stem.isascii() else stem
