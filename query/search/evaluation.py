"""Evaluation of search on questions with known answers: hit@1, hit@5 and MRR with confidence intervals."""

from __future__ import annotations

import json
import math
import random
import re
import warnings
from collections.abc import Mapping, Sequence
from functools import partial
from statistics import fmean
from typing import Any, NamedTuple

from mesh.base.db import Connection
from mesh.base.errors import Usage
from mesh.base.printable import one_line
from query.search.index import Index
from query.search.question import TERMS_MAX, BadQuestion, Question, indexed, question_untrusted
from query.search.quotes import Quote, full_heading, read_quotes

FILE_BYTES_MAX = 1 << 20
"""Bytes of a file of questions; a larger one is refused."""
DEPTH = 10
"""Quotes that are judged for each question; a right one after them counts as not found."""
RESAMPLES = 2_000
"""Samples of a bootstrap."""
_Z = 1.96
_FORM = 'write a list such as [{"question": "how do I install it?", "gold": ["README.md > .*Install"]}]'


class Case(NamedTuple):
    """A question with the patterns of its right answers; without patterns, ``no_answer`` is right."""

    project: str | None
    question: Question
    gold: tuple[re.Pattern[str], ...]


class Judged(NamedTuple):
    """Result of one case.

    Attributes:
        case: The case.
        ranks: For each ranker the position of the first right quote, from 1; None if there is none.
        first: Place of the last ranker's first quote; None for ``no_answer``.
        is_findable: A pattern matches some span of the index.
    """

    case: Case
    ranks: dict[str, int | None]
    first: str | None
    is_findable: bool


def cases_untrusted(data: bytes) -> list[Case]:
    """Parse a file of questions: a JSON list of them, or an object with that list as ``questions``.

    Raises:
        Usage: The file is not of this form; the message says where.
    """
    if len(data) > FILE_BYTES_MAX:
        raise Usage("a file of questions has at most 1 MiB")
    try:
        value = json.loads(data)
    except json.JSONDecodeError as error:
        raise Usage(
            f"the questions are not JSON: line {error.lineno}, column {error.colno}: {error.msg}", hint=_FORM
        ) from None
    except UnicodeDecodeError:
        raise Usage("the questions are neither UTF-8 nor UTF-16", hint="save the file as UTF-8") from None
    except (ValueError, RecursionError):
        raise Usage("the questions are nested too deeply, or contain too long a number", hint=_FORM) from None
    entries = value.get("questions") if isinstance(value, dict) else value
    if not isinstance(entries, list) or not entries:
        raise Usage("the file contains no list of questions", hint=_FORM)
    return [_case(number, entry) for number, entry in enumerate(entries, 1)]


def _case(number: int, entry: object) -> Case:
    if not isinstance(entry, dict) or not {"question", "gold"} <= entry.keys():
        raise Usage(f'question {number} needs the fields "question" and "gold"', hint=_FORM)
    project, gold = entry.get("corpus"), entry["gold"]
    gold = [gold] if isinstance(gold, str) else gold
    if not isinstance(gold, list) or not all(isinstance(pattern, str) and pattern for pattern in gold):
        raise Usage(f'question {number}: "gold" must be a list of regular expressions, none of them empty', hint=_FORM)
    if project is not None and not isinstance(project, str):
        raise Usage(f'question {number}: "corpus" must be the name of a project')
    try:
        with warnings.catch_warnings(action="ignore"):
            return Case(
                project or None,
                question_untrusted(entry["question"], DEPTH),
                tuple(re.compile(pattern) for pattern in gold),
            )
    except BadQuestion as error:
        raise Usage(f"question {number}: {error.message}") from None
    except (re.error, ValueError, RecursionError, OverflowError) as error:
        raise Usage(f'question {number}: "gold" is not a regular expression: {one_line(str(error), 80)}') from None


def judge(cases: Sequence[Case], rankers: Mapping[str, Index]) -> list[Judged]:
    """Ask the questions about one project: by plain FTS5, then by each of its open indexes, which are given by name."""
    index = next(iter(rankers.values()))
    places = _places(index)
    judged = []
    for case in cases:
        found = {"fts5": index.read(partial(plain_search, question=case.question))}
        found |= {name: ranker.search(case.question) for name, ranker in rankers.items()}
        orders = {name: [_place(quote.path, quote.heading) for quote in quotes] for name, quotes in found.items()}
        ranks = {name: _rank(case, order) for name, order in orders.items()}
        last = list(orders.values())[-1]
        judged.append(
            Judged(case, ranks, last[0] if last else None, any(ranks.values()) or _rank(case, places) is not None)
        )
    return judged


def plain_search(connection: Connection, question: Question) -> list[Quote]:
    """Search by the baseline: any word of the question, ordered by SQLite's BM25 without weights."""
    words = list(dict.fromkeys(re.findall(r"[^\W_]+", indexed(question.text).lower())))[: 2 * TERMS_MAX]
    statement = "SELECT rowid, -bm25(words) AS score FROM words WHERE words MATCH ? ORDER BY score DESC LIMIT ?"
    expression = " OR ".join(f'"{word}"' for word in words or [""])
    return read_quotes(connection, list(connection.execute(statement, (expression, question.limit))))


def _places(index: Index) -> list[str]:
    """Read the place of every span, in parts that each stay far within the time limit of a read."""
    statement = """SELECT span.id, path, kind, trail, heading FROM span JOIN blob ON blob.id = span.blob
        WHERE span.id > ? ORDER BY span.id LIMIT 2000"""
    rows: list[Any] = []

    def next_part(connection: Connection) -> list[Any]:
        return list(connection.execute(statement, (rows[-1][0] if rows else -1,)))

    while part := index.read(next_part):
        rows.extend(part)
    return [_place(path, full_heading(kind, trail, heading)) for _, path, kind, trail, heading in rows]


def _place(path: str, heading: str) -> str:
    return f"{path} > {heading}" if heading else path


def _rank(case: Case, places: Sequence[str]) -> int | None:
    return next(
        (rank for rank, place in enumerate(places, 1) if any(pattern.search(place) for pattern in case.gold)), None
    )


def summary(judged: Sequence[Judged]) -> dict[str, Any]:
    """Compute the figures that ``share index eval --json`` prints; each ranker is compared with the one before it."""
    answerable = [one for one in judged if one.case.gold]
    others = [one for one in judged if not one.case.gold]
    names = [name for name in judged[0].ranks if all(name in one.ranks for one in judged)]
    rankers: list[dict[str, Any]] = []
    before: list[float] = []
    for name in names if answerable else ():
        ranks = [one.ranks[name] or math.inf for one in answerable]
        reciprocal = [1 / rank for rank in ranks]
        gain = bootstrap([ours - theirs for ours, theirs in zip(reciprocal, before, strict=True)]) if before else None
        hits = {f"hit_at_{depth}": wilson([rank <= depth for rank in ranks]) for depth in (1, 5)}
        rankers.append({"name": name, **hits, "mrr": bootstrap(reciprocal), "mrr_gain": gain})
        before = reciprocal
    misses = [
        {
            "project": one.case.project,
            "question": one.case.question.text,
            "rank": rank,
            "first": one.first,
            "findable": one.is_findable if one.case.gold else None,
        }
        for one in judged
        if (rank := list(one.ranks.values())[-1]) != 1 and (one.case.gold or one.first)
    ]
    groups = {"answerable": answerable, "unanswerable": others}
    counts = {
        name: {"questions": len(group), "no_answer": sum(one.first is None for one in group)}
        for name, group in groups.items()
    }
    return {**counts, "rankers": rankers, "misses": misses}


def wilson(outcomes: Sequence[bool]) -> dict[str, float]:
    """Estimate a share with its 95 % Wilson score interval, which also holds for few outcomes and for shares near 1."""
    count, share = len(outcomes), fmean(outcomes)
    middle, scale = share + _Z**2 / (2 * count), 1 + _Z**2 / count
    half = _Z * math.sqrt(share * (1 - share) / count + _Z**2 / (4 * count**2))
    return _estimate(share, max(0.0, middle - half) / scale, (middle + half) / scale)


def bootstrap(values: Sequence[float]) -> dict[str, float]:
    """Estimate a mean with its 95 % percentile bootstrap interval; equal values give an equal result in any order."""
    chance, ordered = random.Random(0), sorted(values)
    means = sorted(fmean(chance.choices(ordered, k=len(ordered))) for _ in range(RESAMPLES))
    return _estimate(fmean(values), means[RESAMPLES // 40], means[-RESAMPLES // 40 - 1])


def _estimate(value: float, low: float, high: float) -> dict[str, float]:
    return {"value": round(value, 3), "low": round(low, 3), "high": round(high, 3)}
