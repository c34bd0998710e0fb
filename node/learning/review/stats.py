"""Statistics of the gate's decisions, each counted in one pass; docs/reference/json.md defines the figures."""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import date, timedelta
from functools import lru_cache
from statistics import median
from typing import Any

from node.learning.review.decisions import ANSWERS, LEARNED, Decision, gate_answer

JUDGED_MIN = 30
"""Judged decisions below which the figures that rest on them are null."""
GROUPS_MAX = 200
"""Tools, or sources, that have a row of their own; further ones share the row without a name."""


def percent(part: int, whole: int) -> float | None:
    """Return a share in percent with one decimal; None of nothing."""
    return round(100 * part / whole, 1) if whole else None


@dataclass(slots=True)
class Counts:
    """Counts of some decisions; one is judged if both the gate and a person said allow or deny."""

    decisions: int = 0
    auto: int = 0
    judged: int = 0
    wrong_allows: int = 0
    wrong_denies: int = 0

    def add(self, one: Decision) -> bool | None:
        """Count a decision; returns whether the gate was wrong, or None if it is not judged."""
        self.decisions += 1
        self.auto += one["verdict"] in ANSWERS
        if one["person"] is None or (answer := gate_answer(one)) is None:
            return None
        is_wrong: bool = answer != one["person"]
        self.judged += 1
        self.wrong_allows += is_wrong and answer == "allow"
        self.wrong_denies += is_wrong and answer == "deny"
        return is_wrong

    def json(self) -> dict[str, Any]:
        """Return the counts and their shares."""
        right = self.judged - self.wrong_allows - self.wrong_denies
        return {
            "decisions": self.decisions,
            "auto": self.auto,
            "auto_pct": percent(self.auto, self.decisions),
            "judged": self.judged,
            "right": right,
            "wrong_allows": self.wrong_allows,
            "wrong_denies": self.wrong_denies,
            "accuracy_pct": percent(right, self.judged) if self.judged >= JUDGED_MIN else None,
        }


def impact(decisions: Iterable[Decision]) -> dict[str, Any]:
    """Count the scorecard of decisions that come oldest first."""
    counts, wrong, answers_ms, stopped = Counts(), bytearray(), array("d"), Counter[str]()
    covered = ruled = spared = 0
    for one in decisions:
        if (is_wrong := counts.add(one)) is not None:
            wrong.append(is_wrong)
        if one["source"] is not None:
            covered += 1
            ruled += one["source"] not in LEARNED
        if one["answer_ms"] is not None:
            answers_ms.append(one["answer_ms"])
        if one["severity"] and "deny" in (one["verdict"], one["answered"]) and one["person"] != "allow":
            stopped[one["severity"]] += 1
        spared += one["prompt"] and one["verdict"] in ANSWERS
    enough, half = counts.judged >= JUDGED_MIN, counts.judged // 2
    halves = {"now_pct": wrong[half:], "before_pct": wrong[:half]}
    answer_ms = median(answers_ms) if enough and answers_ms else None
    return counts.json() | {
        "coverage": {"all_pct": percent(covered, counts.decisions), "rules_pct": percent(ruled, counts.decisions)},
        "stopped": {name: stopped[name] for name in ("critical", "high")},
        "prompts_answered": spared,
        "median_answer_ms": answer_ms,
        "saved_s": None if answer_ms is None else round(spared * answer_ms / 1000),
        "corrections": {name: percent(sum(part), len(part)) if enough else None for name, part in halves.items()},
    }


def learning(decisions: Iterable[Decision]) -> dict[str, Any]:
    """Count decisions by the week, which begins on Monday in UTC."""
    counts, weeks = Counts(), defaultdict[str, Counts](Counts)
    for one in decisions:
        counts.add(one)
        weeks[_monday(one["at"][:10])].add(one)
    return counts.json() | {"weeks": [{"week": week, **weeks[week].json()} for week in sorted(weeks)]}


@lru_cache(1)
def _monday(day: str) -> str:
    found = date.fromisoformat(day)
    return str(found - timedelta(days=found.weekday()))


def accuracy(decisions: Iterable[Decision], fields: Iterable[str] = ("tool", "source")) -> dict[str, Any]:
    """Count decisions by each of some fields, the most frequent first; confidences are rounded down to tenths."""
    counts, groups = Counts(), {field: defaultdict[object, Counts](Counts) for field in fields}
    for one in decisions:
        counts.add(one)
        for field, group in groups.items():
            value = _tenth(one[field]) if field == "confidence" else one[field]
            group[value if value in group or len(group) < GROUPS_MAX else None].add(one)
    return counts.json() | {
        plural(field): [
            {field: name, **part.json()} for name, part in sorted(group.items(), key=lambda item: -item[1].decisions)
        ]
        for field, group in groups.items()
    }


def plural(field: str) -> str:
    """Return the name of the list that has a row for each value of a field."""
    return "severities" if field == "severity" else f"{field}s"


def _tenth(confidence: float | None) -> float | None:
    return int(10 * confidence) / 10 if confidence is not None and 0 <= confidence <= 1 else None


def times(decisions: Iterable[Decision]) -> dict[str, Any]:
    """Find percentiles, by nearest rank, of the time that the gate and the person took."""
    taken = {"took_ms": array("d"), "answer_ms": array("d")}
    for one in decisions:
        for field, values in taken.items():
            if one[field] is not None and 0 <= one[field] < 1 << 53:
                values.append(one[field])
    return {field: _percentiles(sorted(values)) for field, values in taken.items()}


def _percentiles(values: list[float]) -> dict[str, float | None]:
    ranks = {"p50": 50, "p95": 95, "p99": 99, "max": 100}
    return {
        "count": len(values),
        **{name: values[(len(values) * pct - 1) // 100] if values else None for name, pct in ranks.items()},
    }
