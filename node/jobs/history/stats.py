"""Statistics of the history by class of step. Pure."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from node.jobs.history.store import Row

FLAKY_NAMED_MAX = 10
"""Flaky tests that are named for one class, the most frequent first."""
_ORDER = {"S": 0, "M": 1, "hub": 2}


def summarize(rows: Iterable[Row], by: str, name_of: Callable[[str], str]) -> list[dict[str, object]]:
    """Convert rows, the newest first, to the JSON of ``job stats``. A step counts once, by its last outcome.

    Args:
        rows: The history.
        by: ``agent`` or ``machine``.
        name_of: Returns the name of a machine's id.
    """
    steps: dict[tuple[str, str], Row] = {}
    flaky: list[Row] = []
    for row in rows:
        if row.outcome == "flaky":
            flaky.append(row)
        else:
            steps.setdefault((row.job, row.step), row)
    classes = _grouped(steps.values(), lambda row: (row.kind,))
    flaky_classes = _grouped(flaky, lambda row: (steps.get((row.job, row.step), row).kind,))
    found: list[dict[str, object]] = []
    for key in sorted(classes.keys() | flaky_classes.keys(), key=lambda key: (_ORDER.get(key[0], len(_ORDER)), key)):
        members, flakes = classes.get(key, []), flaky_classes.get(key, [])
        names = Counter(test for row in flakes for test in row.tests.splitlines())
        found.append(
            {
                "class": key[0] or "job",
                **_numbers(members),
                "flaky": len(flakes),
                "flaky_tests": [{"test": test, "count": count} for test, count in names.most_common(FLAKY_NAMED_MAX)],
                "by": _parts(members, by, name_of),
            }
        )
    return found


def _grouped(rows: Iterable[Row], key: Callable[[Row], tuple[str, ...]]) -> dict[tuple[str, ...], list[Row]]:
    groups: dict[tuple[str, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def _parts(rows: Sequence[Row], by: str, name_of: Callable[[str], str]) -> list[dict[str, object]]:
    def head(key: tuple[str, ...]) -> dict[str, object]:
        return (
            {"node": key[0] or None, "name": name_of(key[0]) if key[0] else None}
            if by == "machine"
            else {"agent": key[0] or None, "model": key[1] or None}
        )

    groups = _grouped(rows, lambda row: (row.node,) if by == "machine" else (row.agent, row.model))
    return [head(key) | _numbers(groups[key]) for key in sorted(groups, key=lambda key: (-len(groups[key]), key))]


def _numbers(rows: Sequence[Row]) -> dict[str, object]:
    merged = [row for row in rows if row.outcome == "merged"]
    judged = sum(row.outcome != "cancelled" for row in rows)
    costs = [row.cost_usd for row in rows if row.cost_usd is not None]
    return {
        "tasks": len(rows),
        "merged": len(merged),
        "first_try_pct": round(100 * sum(row.attempts <= 1 for row in merged) / judged) if judged else None,
        "median_s": round(statistics.median(row.took_s for row in merged), 1) if merged else None,
        "tokens": sum(row.tokens for row in rows),
        "cost_usd": round(sum(costs), 4) if costs else None,
    }
