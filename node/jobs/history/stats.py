"""Statistics of the history by class of step. Pure."""

from __future__ import annotations

import math
import shlex
import statistics
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from node.jobs.history.store import Row

FLAKY_NAMED_MAX = 10
"""Flaky tests that are named for one class, the most frequent first."""
PROPOSAL_STEPS_MIN = 10
"""Merged steps of a size, or of one model in it, below which no budget or model is proposed."""
_WRITERS = {"S": "writer.small", "M": "writer.medium", "hub": "writer.hard"}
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
                "proposals": _proposals(key[0], members),
            }
        )
    return found


def _proposals(size: str, rows: Sequence[Row]) -> list[dict[str, object]]:
    """Propose the budget that sufficed for nine in ten merged steps, and the cheapest of the most reliable models."""
    if size not in _WRITERS:
        return []
    found: list[dict[str, object]] = []
    costs = sorted(row.cost_usd for row in rows if row.outcome == "merged" and row.cost_usd)
    if len(costs) >= PROPOSAL_STEPS_MIN:
        budget_usd = math.ceil(round(100 * costs[math.ceil(0.9 * len(costs)) - 1], 6)) / 100
        found.append(
            {
                "budget_usd": budget_usd,
                "evidence": f"enough for 9 in 10 of {len(costs)} merged steps; add it up over a job's steps",
                "command": f"hivemesh job start GOAL --budget-usd {budget_usd:.2f}",
            }
        )
    models = [one for one in _parts(rows, "agent", str) if one["agent"] and one["merged"] >= PROPOSAL_STEPS_MIN]
    if models:
        # In so few steps, ten points are chance.
        reliable_pct = max(one["first_try_pct"] for one in models) - 10
        reliable = [one for one in models if one["first_try_pct"] >= reliable_pct]
        best = min(reliable, key=lambda one: (one["cost_usd"] or math.inf) / one["merged"])
        model = f"{best['agent']}:{best['model'] or 'default'}"
        found.append(
            {
                "model": model,
                "evidence": f"{best['first_try_pct']}% of {best['tasks']} steps merged at the first try; "
                f"models with enough steps: {len(models)}",
                "command": f"hivemesh job models set {_WRITERS[size]} {shlex.quote(model)}",
            }
        )
    return found


def _grouped(rows: Iterable[Row], key: Callable[[Row], tuple[str, ...]]) -> dict[tuple[str, ...], list[Row]]:
    groups: dict[tuple[str, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def _parts(rows: Sequence[Row], by: str, name_of: Callable[[str], str]) -> list[dict[str, Any]]:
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
