"""Finds the condition on branch, cost, recent errors or hour that parts a person's yeses from their noes: a decision
stump.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from hive.advice.cases import Case
from hive.shell.placeholders import fits

SIDE_CASES_MIN = 8
"""Yeses on one side of a condition, and noes on the other, without which it is not proposed."""
BRANCHES_MAX = 16
"""Branches, and prefixes of branches, that are tried as a condition; the less frequent ones are not."""
_GAIN_MIN = 10.0
"""Log-likelihood that a condition must gain. A clean split of 8 and 8 gains 11; the best of some hundred chance splits
gains about 5.
"""
_CENTS = (
    500,
    1000,
    100,
    200,
    2000,
    5000,
    10_000,
    50,
    300,
    400,
    600,
    700,
    800,
    900,
    1200,
    1500,
    2500,
    3000,
    4000,
    7500,
    20_000,
    150,
    250,
    25,
    10,
)
"""Costs that are tried, the roundest first."""


class Condition(NamedTuple):
    """A test of one field of ``Context``.

    Attributes:
        pair: The rule's pair that states it.
        opposite: The pair that states its negation.
    """

    field: str
    test: Callable[[Any], bool]
    pair: tuple[str, str]
    opposite: tuple[str, str]

    def holds(self, case: Case) -> bool | None:
        """Apply the test; None if the fact is unknown."""
        value = getattr(case.decision.context, self.field)
        return None if value is None or value == "" else self.test(value)

    def negated(self) -> Condition:
        """Return the opposite condition."""
        return Condition(self.field, lambda value: not self.test(value), self.opposite, self.pair)

    def kept(self, cases: Sequence[Case]) -> list[Case]:
        """Select the cases under it. Where the fact is unknown, a no counts and a yes does not."""
        return [case for case in cases if (held := self.holds(case)) or (held is None and not case.yes)]


def best_condition(cases: Sequence[Case]) -> Condition | None:
    """Find the condition under which the answer is yes, and outside of which it is no far more often than chance
    explains.
    """
    best, best_gain = None, _GAIN_MIN
    for field in _CANDIDATES if sum(not case.yes for case in cases) >= SIDE_CASES_MIN else ():
        values = [
            (value, case.yes) for case in cases if (value := getattr(case.decision.context, field)) not in (None, "")
        ]
        yeses, noes = Counter(value for value, yes in values if yes), Counter(value for value, yes in values if not yes)
        all_yes, all_no = yeses.total(), noes.total()
        for condition in _CANDIDATES[field](yeses, noes) if min(all_yes, all_no) >= SIDE_CASES_MIN else ():
            no = sum(count for value, count in noes.items() if condition.test(value))
            if all_no - no < SIDE_CASES_MIN:
                continue
            yes = sum(count for value, count in yeses.items() if condition.test(value))
            if yes >= SIDE_CASES_MIN and no * all_yes < yes * all_no and 3 * (all_no - no) >= all_yes - yes:
                gain = _likelihood(yes, no) + _likelihood(all_yes - yes, all_no - no) - _likelihood(all_yes, all_no)
                if gain > best_gain:
                    best, best_gain = condition, gain
    return best


def _likelihood(yes: int, no: int) -> float:
    return sum(count * math.log(count / (yes + no)) for count in (yes, no) if count)


def _branches(yeses: Counter[Any], noes: Counter[Any]) -> Iterator[Condition]:
    def on(name: str, wanted: bool) -> Condition:
        pairs = [("not_branch", name), ("branch", name)]
        return Condition("branch", lambda branch: fits(name, branch) == wanted, pairs[wanted], pairs[not wanted])

    for counts, wanted in ((noes, False), (yeses, True)):
        names = [name for name, _ in counts.most_common(BRANCHES_MAX) if "*" not in name and "<" not in name]
        for name in dict.fromkeys([*names, *(name.partition("/")[0] + "/*" for name in names if "/" in name)]):
            yield on(name, wanted)


def _below(field: str, name: str, bound: int, text: str) -> Condition:
    return Condition(field, lambda value: value < bound, (f"{name}_below", text), (name, text))


def _errors(_yeses: Counter[Any], _noes: Counter[Any]) -> Iterator[Condition]:
    return (_below("errors", "recent_errors", bound, str(bound)) for bound in range(1, 11))


def _costs(yeses: Counter[Any], _noes: Counter[Any]) -> Iterator[Condition]:
    return (
        _below("cost_cents", "cost_usd", cents, f"{cents / 100:.2f}".removesuffix(".00"))
        for cents in (*_CENTS, max(yeses) + 1)
    )


def _hours(yeses: Counter[Any], _noes: Counter[Any]) -> Iterator[Condition]:
    def within(first: int, length: int) -> Condition:
        end = (first + length) % 24
        return Condition(
            "hour", lambda hour: (hour - first) % 24 < length, ("hours", f"{first}-{end}"), ("hours", f"{end}-{first}")
        )

    return (
        within(first, length)
        for length in range(1, 24)
        for first in sorted(yeses)
        if (first + length - 1) % 24 in yeses
    )


_CANDIDATES: dict[str, Callable[[Counter[Any], Counter[Any]], Iterator[Condition]]] = {
    "branch": _branches,
    "errors": _errors,
    "cost_cents": _costs,
    "hour": _hours,
}
