"""Rank fusion of the orders by words, by vectors and by the cross-encoder, and the decision whether there is an answer."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple, TypeVar

from query.search.literals import literals_of
from query.search.question import Question
from query.search.stop_words import stop_words
from query.semantic.passage import is_latin, plain

RANK_OFFSET = 5
"""Constant of reciprocal rank fusion: a span gets 1 / (RANK_OFFSET + rank) from each order."""
PRIOR_POWER = 0.35
"""Exponent of a span's prior, which is made for lexical scores; cosines differ far less."""
REPEAT_FACTOR = 0.6
"""Factor for each better span of the same section."""
UNRELATED_COSINE, UNRELATED_ODDS = 0.35, -7.0
"""Best scores of the two models below both of which a lexical answer only shares words with the question."""
RELATED_COSINE, RELATED_ODDS = 0.45, -4.0
"""Best scores from both of which on there is an answer, although it has other words than the question."""

T = TypeVar("T")


class Candidate(NamedTuple):
    """A span that words or vectors found."""

    path: str
    trail: str
    heading: str
    text: str
    prior: float

    @property
    def section(self) -> tuple[str, str, str]:
        """The file and the headings."""
        return self.path, self.trail, self.heading


def is_for_models(question: Question, first: Candidate | None) -> bool:
    """Return whether the models may change the lexical result, whose first quote is given if it is an answer.

    They know only English, and take similar versions and symbols for the same.
    """
    words = re.findall(r"[^\W\d]+", plain(question.text))
    if not (question.terms and words and all(map(is_latin, words))) or stop_words(words) != stop_words([]):
        return False
    if any(literal.kind != "compound" for literal in literals_of(question.text)):
        return False
    return first is None or (len(question.text.split()) > 1 and is_latin(plain(f"{first.heading} {first.text}")))


def by_similarity(cosines: Mapping[int, float], spans: Mapping[int, Candidate]) -> list[int]:
    """Order row ids by their cosines and priors."""
    return _best_first({row: cosine * math.pow(spans[row].prior, PRIOR_POWER) for row, cosine in cosines.items() if row in spans})


def mix(spans: Mapping[int, Candidate], by_words: Sequence[int], by_meaning: Sequence[int], odds: Mapping[int, float]) -> list[tuple[int, float]]:
    """Fuse two orders and that of the cross-encoder's scores into row ids with scores, best first and without copies.

    Orders often agree on a section but not on its span, so the best span of a section gets the votes for the section.
    """
    orders = (by_words, by_meaning, _best_first(odds))
    of_span, of_section = _votes(orders), _votes([spans[row].section for row in order] for order in orders)
    repeats: Counter[tuple[str, str, str]] = Counter()
    scores, texts = {}, set()
    for row in _best_first(of_span):
        span = spans[row]
        if (span.heading, span.text) not in texts:
            texts.add((span.heading, span.text))
            better = repeats[span.section]
            scores[row] = of_span[row] * REPEAT_FACTOR**better if better else of_section[span.section]
            repeats[span.section] += 1
    return [(row, scores[row]) for row in _best_first(scores)]


def _votes(orders: Iterable[Sequence[T]]) -> dict[T, float]:
    votes: dict[T, float] = {}
    for order in orders:
        for rank, item in enumerate(dict.fromkeys(order), 1):
            votes[item] = votes.get(item, 0.0) + 1 / (RANK_OFFSET + rank)
    return votes


def is_answered(question: Question, first: Candidate | None, cosine: float, odds: float | None) -> bool:
    """Decide whether there is an answer; only both models together overrule the lexical decision.

    Args:
        question: The question.
        first: The first quote of the lexical answer; None if there is none. One with every word of the question
            stands, because the models read only its beginning.
        cosine: Best cosine of any span.
        odds: Best score of the cross-encoder; None if it has read nothing.
    """
    if first is None:
        return odds is not None and cosine >= RELATED_COSINE and odds >= RELATED_ODDS
    if odds is None or cosine >= UNRELATED_COSINE or odds >= UNRELATED_ODDS:
        return True
    text = f"{first.path} {first.trail} {first.heading} {first.text}".lower()
    return all(term.word in text for term in question.terms if not term.is_framing)


def _best_first(scores: Mapping[int, float]) -> list[int]:
    """Sort row ids by their scores; equal ones keep their order."""
    return sorted(scores, key=lambda row: -scores[row])
