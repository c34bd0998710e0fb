"""Estimates of the time that steps take: the critical path in the quartiles of earlier steps of their classes. Pure."""

from __future__ import annotations

import math
import statistics
from collections.abc import Callable, Sequence
from typing import NamedTuple

from mesh.base.printable import duration

SAMPLES_MIN = 5
"""Merged steps of a class below which its time is unknown."""
SAMPLES_MAX = 50
"""Latest merged steps of a class that are looked at."""
LEFT_SHARE = 0.1
"""Share of its usual time that a running step is still given, however long it has run."""


class Remaining(NamedTuple):
    """An unfinished step.

    Attributes:
        kind: Its class.
        after: Names of the steps that it waits for; finished ones may be among them.
    """

    name: str
    kind: str
    after: Sequence[str] = ()
    elapsed_s: float = 0


class Sample(NamedTuple):
    """A merged step."""

    took_s: float
    cost_usd: float | None


class Estimate(NamedTuple):
    """Seconds by the lower quartile, the median and the upper quartile; the cost is None unless every class has
    reported one.
    """

    low_s: int
    median_s: int
    high_s: int
    cost_usd: float | None


def estimate(
    steps: Sequence[Remaining], samples_of: Callable[[str], Sequence[Sample]], parallel: int
) -> Estimate | None:
    """Estimate the rest of a job; None if a class has too few samples."""
    classes = {}
    for kind in {step.kind for step in steps}:
        if len(found := samples_of(kind)) < SAMPLES_MIN:
            return None
        costs = [sample.cost_usd for sample in found if sample.cost_usd is not None]
        classes[kind] = (
            statistics.quantiles([sample.took_s for sample in found], method="inclusive"),
            statistics.median(costs) if costs else None,
        )

    def duration_s(quartile: int) -> int:
        usual = {step.name: classes[step.kind][0][quartile] for step in steps}
        left = {step.name: max(usual[step.name] - step.elapsed_s, LEFT_SHARE * usual[step.name]) for step in steps}
        return math.ceil(max(_critical_path_s(steps, left), sum(left.values()) / max(1, parallel)))

    known = [cost for step in steps if (cost := classes[step.kind][1]) is not None]
    return Estimate(
        duration_s(0), duration_s(1), duration_s(2), round(sum(known), 2) if len(known) == len(steps) else None
    )


def _critical_path_s(steps: Sequence[Remaining], left_s: dict[str, float]) -> float:
    after = {step.name: step.after for step in steps}
    ends: dict[str, float] = {}

    def end_s(name: str) -> float:
        if name not in ends and name in after:
            ends[name] = 0
            ends[name] = left_s[name] + max(map(end_s, after[name]), default=0)
        return ends.get(name, 0)

    return max(map(end_s, after), default=0)


def estimate_text(found: Estimate | None) -> str:
    """Word an estimate for a gate; empty while there is none."""
    if found is None:
        return ""
    low, high = (duration(end_s if end_s < 90 else round(end_s / 60) * 60) for end_s in (found.low_s, found.high_s))
    return (
        "Estimate: "
        + (f"about {low}" if low == high else f"{low} to {high}")
        + (f", about ${found.cost_usd:.2f}" if found.cost_usd else "")
    )
