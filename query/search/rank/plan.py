"""Query plan: the phrases that are looked up for a question, and how much each counts.

A phrase consists of letters, digits and blanks and is always quoted, so no text of a question is full-text syntax.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from query.search.bigrams import has_run, loanwords
from query.search.literals import Literal
from query.search.question import Term, camel_parts
from query.search.rank.spelling import other_spelling

PHRASES_MAX = 48
"""Phrases that are looked up for one question; further ones are ignored."""
COMMON_SHARE = 0.4
"""Share of a question's weight that its commonest words may have together and be scored only in spans that also have a
rarer one. They cause most of the work, and a span with nothing else is hardly among the best."""
RARE_SPANS_MIN = 30
"""Matches that the rarer words must have for that."""
RARITY_POWER = 0.7
"""Flattens the rarity of words: the rarest word of a question is often just the asker's own way to put it."""
FRAMING_WEIGHT = 0.5
NAME_WEIGHT = 0.5
SHINGLE_WEIGHT = 0.6
COMPOUND_WEIGHT = 0.5
LOANWORD_WEIGHT = 0.5
"""Weights of these kinds of clauses, relative to an ordinary word."""
ABSENT_SHARE = 0.8
"""Claim of a word that is nowhere in the index, relative to one that a single span contains."""
ABSENT_NAME_SHARE = 3.0
"""The same for a proper name or a version, for which a text would not use another word."""
LOANWORD_SPANS_MIN = 20
"""Spans with a katakana word from which it is looked up whole only; a rarer one may be a compound that is also written
apart.
"""
SMALL_SPANS = 400
"""Size of an index below which a single unknown word claims less: a few pages lack most words of the language."""
LARGE_SPANS = 3_000
"""Size of an index from which an unknown word gets no stranger with further growth."""


class Clause(NamedTuple):
    """One thing to look for.

    Attributes:
        phrases: Its spellings as full-text expressions.
        weight: Factor for its score.
        claim: Factor for how much an answer depends on it; 0 if it only helps to order.
        word: The word of the question, if it is a single one.
        is_name: It is a proper name or a version.
        is_message: It is a piece of a pasted message.
        bigrams: The pieces of a katakana word.
    """

    phrases: tuple[str, ...]
    weight: float
    claim: float = 0.0
    word: str = ""
    is_name: bool = False
    is_message: bool = False
    bigrams: tuple[str, ...] = ()


class Plan(NamedTuple):
    """The weighted clauses of a question. A mask has one bit for each position in ``lookups``.

    Attributes:
        lookups: Expressions that occur in the index, each with the factor for SQLite's score.
        words: For each word its mask and its share of the weight of all words.
        claims: Masks with their shares of what an answer should contain; the mask of an unknown word is 0.
        message: Mask of the pieces of a pasted message; 0 unless the index has at least half of them.
        common: Mask of the words that do not make a span a candidate, see COMMON_SHARE.
        familiarity: Mean logarithm of the share of spans that contain a word; low for a question about another subject.
    """

    lookups: list[tuple[str, float]]
    words: dict[str, tuple[int, float]]
    claims: list[tuple[int, float]]
    message: int
    common: int
    familiarity: float


def clauses_of(
    text: str, terms: Sequence[Term], literals: Sequence[Literal], shingles: Sequence[str], names: frozenset[str]
) -> list[Clause]:
    """List what to look for, with at most PHRASES_MAX phrases; ``names`` are the words that mean the project."""
    clauses = []
    for literal in literals:
        spellings = (f'"{literal.phrase}"', f'"v{literal.phrase}"')
        if literal.kind == "version":
            clauses += [
                Clause(spellings, 1.0, 1.0, is_name=True),
                Clause(tuple(f"{{heading trail}}: {one}" for one in spellings), 3.0),
            ]
            continue
        if " " in literal.phrase:
            clauses.append(Clause(spellings[:1], 1.0 if literal.kind == "symbol" else COMPOUND_WEIGHT))
        if literal.kind == "symbol" and literal.text not in names:
            clauses.append(Clause((f"{{heading path}}: {spellings[0]}",), 1.0))
    has_subject = bool(clauses) or any(not term.is_framing and term.word not in names for term in terms)
    is_capitalised = (text.isupper() or text.istitle()) and not has_run(text)
    proper = (
        set() if is_capitalised else set(re.findall(r"(?<=[^.?!:] )[A-Z]\w+|^[A-Z]\w+(?= ?[^ -~])", text, re.ASCII))
    )
    for term in terms:
        phrases = [f'"{term.word}" *' if term.run is not None and len(term.word) == 1 else f'"{term.word}"']
        if parts := camel_parts(term.typed).lower():
            phrases.append(f'"{parts}"')
        if other := other_spelling(term.word):
            phrases.append(f'"{other}"')
        factor = NAME_WEIGHT if term.word in names else FRAMING_WEIGHT if term.is_framing else 1.0
        claim = 0.0 if factor != 1 and has_subject else term.weight
        clauses.append(
            Clause(tuple(phrases), term.weight * factor, claim, term.word, term.typed in proper and not shingles)
        )
    clauses += [
        Clause((f'"{phrase}"',), LOANWORD_WEIGHT, 1.0, bigrams=tuple(phrase.split())) for phrase in loanwords(text)[:4]
    ]
    clauses += [Clause((f'"{phrase}"',), SHINGLE_WEIGHT, is_message=True) for phrase in shingles]
    room = PHRASES_MAX
    return [clause for clause in clauses if (room := room - len(clause.phrases)) >= 0]


def plan_of(clauses: Sequence[Clause], terms: Sequence[Term], counts: Mapping[str, int], spans: int) -> Plan:
    """Weigh clauses by their rarity; ``counts`` says for each phrase how many of the index's ``spans`` contain it."""
    borders = _word_borders(terms, counts)
    unknown = sum(bool(clause.claim) and not any(map(counts.get, clause.phrases)) for clause in clauses)
    absent = ABSENT_SHARE * (min(1.0, (spans + 1) / SMALL_SPANS) if unknown == 1 else 1.0)
    lookups: list[tuple[str, float]] = []
    words, claims, uses, pieces = {}, [], [], []
    holdings = {}
    for clause in _whole_loanwords(clauses, counts):
        holding = min(spans, sum(counts[phrase] for phrase in clause.phrases))
        rare = rarity(spans, holding or 1)
        mask, worth = 0, clause.weight * rare**RARITY_POWER
        for phrase in clause.phrases:
            if counts[phrase]:
                mask |= 1 << len(lookups)
                lookups.append((phrase, worth / _sqlite_rarity(spans, counts[phrase])))
        if clause.is_message:
            pieces.append(mask)
        if clause.word and mask:
            words[clause.word], holdings[clause.word] = (mask, worth), holding
        if clause.claim and clause.word not in borders:
            uses.append((holding, clause.claim))
            claims.append(
                (mask, clause.claim * rare * (1.0 if mask else ABSENT_NAME_SHARE if clause.is_name else absent))
            )
    weight = sum(share for _, share in words.values()) or rarity(spans, 1)
    claimed = sum(share for _, share in claims)
    return Plan(
        [(phrase, factor / weight) for phrase, factor in lookups],
        {word: (mask, share / weight) for word, (mask, share) in words.items()},
        [(mask, share / claimed) for mask, share in claims],
        sum(pieces) if 2 * pieces.count(0) <= len(pieces) else 0,
        _common(words, holdings),
        _familiarity(uses, spans),
    )


def _familiarity(uses: Sequence[tuple[int, float]], spans: int) -> float:
    """Compute ``Plan.familiarity`` from the number of spans and the claim of each word."""
    spans = max(spans, SMALL_SPANS)
    floor = 1 / min(spans, LARGE_SPANS)
    return sum(claim * math.log(holding / spans + floor) for holding, claim in uses) / (
        sum(claim for _, claim in uses) or 1.0
    )


def _whole_loanwords(clauses: Sequence[Clause], counts: Mapping[str, int]) -> Sequence[Clause]:
    """Replace the bigrams of each usual katakana word by the word, which saves most lookups of a Japanese question."""
    for usual in [one for one in clauses if one.bigrams and counts[one.phrases[0]] >= LOANWORD_SPANS_MIN]:
        weight = math.sqrt(len(usual.bigrams))
        word = usual.bigrams[0][0] + "".join(pair[1:] for pair in usual.bigrams)
        rest = [one for one in clauses if one is not usual and one.word not in usual.bigrams]
        clauses = [*rest, Clause(usual.phrases, weight, weight, word)]
    return clauses


def _common(words: Mapping[str, tuple[int, float]], counts: Mapping[str, int]) -> int:
    """Return the mask of the commonest words, within COMMON_SHARE and RARE_SPANS_MIN."""
    ordered = sorted(((counts[word], mask, worth) for word, (mask, worth) in words.items()), reverse=True)
    matches, room = sum(one[0] for one in ordered), COMMON_SHARE * sum(one[2] for one in ordered)
    common = 0
    for count, mask, worth in ordered:
        matches, room = matches - count, room - worth
        if matches >= RARE_SPANS_MIN and room >= 0:
            common |= mask
    return common


def rarity(spans: int, holding: int) -> float:
    """Weigh a phrase by how few of all spans contain it (inverse document frequency); always above 0."""
    return math.log(1 + (max(spans - holding, 0) + 0.5) / (holding + 0.5))


def _sqlite_rarity(spans: int, holding: int) -> float:
    """Compute the rarity within SQLite's score, to replace it: it is nearly 0 for every word of a project with few
    pages.

    Source: SQLite, FTS5, "The bm25() function".
    """
    theirs = math.log((max(spans - holding, 0) + 0.5) / (holding + 0.5))
    return theirs if theirs > 0 else 1e-6


def _word_borders(terms: Sequence[Term], counts: Mapping[str, int]) -> set[str]:
    """Find the bigrams that only join two words: the project never uses them, while it uses both beside them."""
    return {
        three[1].word
        for three in zip(terms, terms[1:], terms[2:], strict=False)
        if three[0].run is not None and three[0].run == three[2].run
        if [bool(counts.get(f'"{term.word}"')) for term in three] == [True, False, True]
    }
