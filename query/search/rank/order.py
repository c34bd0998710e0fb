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
from typing import NamedTuple

from query.search.bigrams import has_run
from query.search.literals import VERSION, Literal
from query.search.rank.intents import Intent
from query.search.rank.plan import Plan
from query.search.rank.priors import PATH_WEIGHTS, path_classes

RESCORED = 12
"""Candidates that the second stage orders; further ones follow them in the order of the first."""
LEAD_CHARS = 220
LEAD_WEIGHT = 0.4
"""Weight of the share of the question that stands in the first LEAD_CHARS of a span."""
TRAIL_WEIGHT = 0.5
"""Weight of the share of the question that stands in the headings above."""
HEADING_WEIGHT = 0.5
"""Weight of the share of the heading that the question contains."""
TITLE_WEIGHT = 0.5
"""Further weight of a heading that is the question."""
PAIR_WEIGHT = 1.3
"""Weight of the share of neighbouring words of the question that are also neighbours in the text."""
PAIRS_MAX = 12
EXACT_FACTOR = 3.0
OTHER_SCRIPT_FACTOR = 0.6
REPEAT_FACTOR = 0.6
"""Factor for each better span of the same section."""
ROLE_SCORE = 100.0
"""Score of a role of strength 1 for a question that is nothing but an intent; words alone score far less."""
COVERAGE_MIN = 0.3
"""Least share of the question's claims that one of the JUDGED best spans must contain; below it there is no answer."""
UNKNOWN_WEIGHT = 0.5
"""Factor by which the share of words that the project never uses raises COVERAGE_MIN."""
JUDGED = 5

_PLAIN = bytes(byte if byte > 127 or chr(byte).isalnum() else 32 for byte in range(256)).lower()
_NAME_PARTS = re.compile(rb"[A-Z]?[a-z]{2,}|[A-Z]{2,}|[\x80-\xff]{1,4}")
_SEPARATOR = re.compile(r"::|[.#/]")


class Candidate(NamedTuple):
    """A span that the first stage found, with its score, the mask of the plan's phrases in it and the strength of its role."""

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
        stems: For each word of the plan, the beginning that its inflections share.
        literals: Its literals.
        intent: Its intent, if any.
    """

    def __init__(self, text: str, plan: Plan, stems: Mapping[str, str], literals: Sequence[Literal], intent: Intent | None) -> None:
        self._plan, self._literals = plan, literals
        self._intent = intent if intent is not None and intent.is_whole else None
        self._words = [(mask, share, _needle(stems[word])) for word, (mask, share) in plan.words.items()]
        self._is_unspaced = has_run(text)
        words = _plain(text).split()[: PAIRS_MAX + 1]
        masks = {word: mask for word, (mask, _) in plan.words.items()}
        self._pairs = [
            (masks.get(first, -1), masks.get(second, -1), f" {first} {stems.get(second, second + ' ')}")
            for first, second in itertools.pairwise(words)
            if first in masks or second in masks
        ]
        if self._is_unspaced:
            self._pairs = [(-1, -1, _plain(text[at : at + 3])[1:-1]) for at in range(0, min(len(text) - 2, 2 * PAIRS_MAX), 2)]
        self._pair_boost = PAIR_WEIGHT / (len(self._pairs) + 2)
        self._is_spaced = not self._is_unspaced and len(words) > len(plan.words) + 1

    def order(self, candidates: Sequence[Candidate]) -> list[tuple[float, Candidate]]:
        """Order the first stage's candidates, without copies; the start of the order does not depend on their number."""
        scored = sorted(((self._score(one), one) for one in candidates[:RESCORED]), key=_best_first)
        sections: dict[tuple[str, str, str], int] = {}
        for at, (score, one) in enumerate(scored):
            before = sections.get((one.path, one.trail, one.heading), 0)
            sections[one.path, one.trail, one.heading] = before + 1
            if before:
                scored[at] = (score * REPEAT_FACTOR**before, one)
        scored.sort(key=_best_first)
        scored += [(min(one.score, scored[-1][0]), one) for one in candidates[RESCORED:]]
        kept, texts, titles = [], set(), set()
        for score, one in scored:
            if (one.heading, one.text) not in texts and not (one.heading in titles and "old" in path_classes(one.path)):
                kept.append((score, one))
                texts.add((one.heading, one.text))
                titles.add(one.heading)
        return kept

    def is_answer(self, ordered: Sequence[tuple[float, Candidate]]) -> bool:
        """Return whether the best spans answer the question, rather than only share some words with it."""
        best = [one for _, one in ordered[:JUDGED]]
        if self._intent is not None and best and "changelog" in path_classes(best[0].path):
            return False
        if best and self.is_exact(best[0]):
            return True
        least = COVERAGE_MIN + UNKNOWN_WEIGHT * sum(share for mask, share in self._plan.claims if not mask)
        return any(sum(share for mask, share in self._plan.claims if mask & one.mask) >= least for one in best)

    def is_exact(self, best: Candidate) -> bool:
        """Return whether a span answers by its role, a literal or a pasted message, so that no other order can be better."""
        if self._intent is not None and best.role:
            return True
        return bool(best.mask & self._plan.message) or any(self._exactness(literal, best) >= EXACT_FACTOR for literal in self._literals)

    def _score(self, one: Candidate) -> float:
        text = _plain(one.text)
        if self._intent is not None and one.role:
            text += _plain(one.heading)
            is_other = not all(_needle(word[:4]) in text for word in self._intent.qualifiers)
            return ROLE_SCORE * one.role * (0.7 if is_other else 1.0) * self._language(one)
        heading, trail, parts = _headings(one.kind, one.heading, one.trail)
        lead, held = heading + text[:LEAD_CHARS], one.mask
        boost, named = 0.0, 0
        for mask, share, needle in self._words:
            if mask & held:
                boost += share * (LEAD_WEIGHT * (needle in lead) + TRAIL_WEIGHT * (needle in trail))
                named += needle in heading
        if named:
            boost += HEADING_WEIGHT * named / max(named, parts)
            if one.kind == "section" and named == len(self._plan.claims) >= parts - (named > 1):
                boost += TITLE_WEIGHT
        for first, second, pair in self._pairs:
            if first & held and second & held and pair in text:
                boost += self._pair_boost
        score = one.score * math.exp(boost) * self._language(one)
        return score * max(self._exactness(literal, one) for literal in self._literals) if self._literals else score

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


def _best_first(entry: tuple[float, Candidate]) -> tuple[float, str, int]:
    return -entry[0], entry[1].path, entry[1].start


@lru_cache(1024)
def _headings(kind: str, heading: str, trail: str) -> tuple[str, str, int]:
    """Return a span's own name and the headings above it as plain texts, and the number of words in the name."""
    own = heading if kind == "section" else heading.partition(" (")[0] if kind == "fact" else _SEPARATOR.split(heading)[-1]
    return _plain(own), _plain(trail), len(_NAME_PARTS.findall(_folded(own).encode()))


def _folded(text: str) -> str:
    return unicodedata.normalize("NFC", text)


def _plain(text: str) -> str:
    """Turn a text into lower-case words between blanks, in which a search for substrings is far faster than a tokenizer."""
    return f" {text if text.isascii() else _folded(text).lower()} ".encode().translate(_PLAIN).decode()


def _needle(stem: str) -> str:
    """Return the substring that shows a word in a plain text; a short one must begin a word there."""
    return f" {stem}" if len(stem) < 4 and stem.isascii() else stem
