"""Fusion of the scores by words, by vectors and by the cross-encoder, and the decision whether there is an answer."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from query.search.literals import literals_of
from query.search.question import Question
from query.search.stop_words import stop_words
from query.semantic.passage import is_latin, plain

COSINE_WEIGHT, WORDS_WEIGHT, ODDS_WEIGHT = 5.0, 0.5, 0.075
"""Weights in the logarithm of a span's score: of its cosine, its share of the best lexical score, and the
cross-encoder's score. Rounded from a softmax regression on questions with known answers."""
ODDS_MIN = -6.0
"""Score of the cross-encoder below which its differences are noise; a span that it has not read also counts as this."""
LEXICAL_RANK_MAX = 3
"""Lowest rank of the best span by words, which may match in a part that the models do not read."""
REPEAT_FACTOR = 0.6
"""Factor for each better span of the same section."""
UNRELATED_COSINE, UNRELATED_ODDS = 0.25, -10.0
"""Best scores of the two models below both of which a lexical answer only shares words with the question."""
RELATED_COSINE, RELATED_ODDS = 0.4, -5.0
"""Best scores from both of which on there is an answer, although it has other words than the question."""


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

    They know only English, and take similar versions and symbols for the same. A bare camel-case word, such as
    PostgreSQL, is more often a name in a sentence than a symbol.
    """
    words = re.findall(r"[^\W\d]+", plain(question.text))
    if not (question.terms and words and all(map(is_latin, words))) or stop_words(words) != stop_words([]):
        return False
    is_marked_as_code = bool(re.search(r"[`(]|--", question.text))
    for literal in literals_of(question.text):
        is_name = literal.text.isalnum() and not is_marked_as_code
        if literal.kind != "compound" and not is_name:
            return False
    return first is None or (len(question.text.split()) > 1 and is_latin(plain(f"{first.heading} {first.text}")))


def mix(
    spans: Mapping[int, Candidate],
    by_words: Mapping[int, float],
    cosines: Mapping[int, float],
    odds: Mapping[int, float],
) -> list[tuple[int, float]]:
    """Fuse the scores of spans into row ids with scores, best first and without copies.

    Args:
        spans: The candidates by row id.
        by_words: Lexical scores, all above 0.
        cosines: Cosines of the nearest spans; any other counts as the farthest of these.
        odds: Scores of the spans that the cross-encoder has read.
    """
    best, farthest = max(by_words.values(), default=1.0), min(cosines.values(), default=0.0)
    fused = {}
    for row, span in spans.items():
        meaning = COSINE_WEIGHT * cosines.get(row, farthest) + ODDS_WEIGHT * max(odds.get(row, ODDS_MIN), ODDS_MIN)
        fused[row] = span.prior * math.exp(meaning + WORDS_WEIGHT * by_words.get(row, 0.0) / best)
    scores = _without_repeats(spans, fused)
    order = _best_first(scores)
    if by_words and (first := _best_first(by_words)[0]) in order[LEXICAL_RANK_MAX:]:
        scores[first] = scores[order[LEXICAL_RANK_MAX - 1]]
        order.remove(first)
        order.insert(LEXICAL_RANK_MAX - 1, first)
    return [(row, scores[row]) for row in order]


def _without_repeats(spans: Mapping[int, Candidate], scores: Mapping[int, float]) -> dict[int, float]:
    """Drop copies, and lower the scores of further spans of a section."""
    repeats: Counter[tuple[str, str, str]] = Counter()
    kept, texts = {}, set()
    for row in _best_first(scores):
        span = spans[row]
        if (span.heading, span.text) not in texts:
            texts.add((span.heading, span.text))
            kept[row] = scores[row] * REPEAT_FACTOR ** repeats[span.section]
            repeats[span.section] += 1
    return kept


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
