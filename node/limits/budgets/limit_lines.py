"""Limit lines, and the standing of one against what was used. Nothing here does I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple

from mesh.base.printable import one_line
from node.base.agents.formats import sessions_of
from node.base.config.gate_rules import LINES_MAX, MEASURES, InvalidRule, format_rule, parse_rule_untrusted
from node.limits.spend.use import Used

NEAR_PCT = 80
"""Percentage of a limit from which its notice is sent."""
REPOSITORY_LINES_MAX = 32
"""Limit lines of repositories that are counted for one call; further ones ask."""
QUOTA_LIFTED = 1_000
"""Bound of a quota that a person has lifted; no reading reaches it."""
NO_COUNT = "no count of this session was found"
CLOCK_JUMPED = "the clock has jumped into another period"
_FACTORS = {"k": 1_000, "m": 1_000_000}
_PLACES = {
    "session": "in this session",
    "task": "in this task",
    "project": "in this project",
    "day": "today",
    "week": "this week",
}


class Line(NamedTuple):
    """A ``limit`` line.

    Attributes:
        id: The same for all spellings of the line.
        amount: Millionths of a dollar, tokens, or percent of the quota.
        per: Empty for a quota without a window.
    """

    text: str
    id: str
    measure: str
    amount: int
    per: str
    then: str
    pairs: dict[str, str]

    def shown(self, amount: int) -> str:
        """Write an amount of its measure."""
        if self.measure == "usd":
            return f"${amount / 1e6:,.2f}" if amount >= 10_000 or not amount else f"${amount / 1e6:.6f}".rstrip("0")
        return f"{amount:,} tokens" if self.measure == "tokens" else f"{amount} %"

    def in_words(self) -> str:
        """Say what it allows, such as ``The limit is $5.00 per day for the project shop.``."""
        period = f"of the quota {self.per}".strip() if self.measure == "quota" else f"per {self.per}"
        bound = "".join(f" for the {name} {self.pairs[name]}" for name in ("agent", "project") if name in self.pairs)
        return f"The limit is {self.shown(self.amount)} {period}{bound}."


@lru_cache(maxsize=LINES_MAX)
def limit_line(text: str) -> Line | None:
    """Parse a rule; None if it is no limit.

    Raises:
        InvalidRule: It is no rule.
    """
    rule = parse_rule_untrusted(text)
    if rule.action != "limit":
        return None
    measure = next(name for name in MEASURES if name in rule.pairs)
    value = rule.pairs[measure]
    amount = int(Decimal(value.rstrip("km")) * (1_000_000 if measure == "usd" else _FACTORS.get(value[-1], 1)))
    return Line(
        rule.text,
        format_rule("limit", dict(sorted(rule.pairs.items()))),
        measure,
        amount,
        rule.pairs.get("per", ""),
        rule.pairs["then"],
        rule.pairs,
    )


def named_lines_untrusted(texts: object, own: Sequence[Line]) -> tuple[Line, ...]:
    """Select the lines that a hook names; only this machine's own may stop or end."""
    named = dict.fromkeys(text for text in texts if isinstance(text, str)) if isinstance(texts, list) else {}
    lines, own_texts = [line for line in own if line.text in named], {line.text for line in own}
    for text in [text for text in named if text not in own_texts][:REPOSITORY_LINES_MAX]:
        with suppress(InvalidRule):
            lines += [line] if (line := limit_line(text)) and line.then in ("ask", "pause") else []
    return tuple(lines)


class Subject(NamedTuple):
    """A session or delegated task under limits; a task's ``session`` is its id."""

    agent: str
    session: str
    project: str | None
    task: bool = False


def scope_of(line: Line, subject: Subject) -> dict[str, str | None]:
    """Return the fields that all subjects have in common which share a line's count."""
    if line.measure == "quota":
        return {"agent": subject.agent}
    if line.per in ("session", "task"):
        return {"agent": subject.agent, "session": subject.session}
    return {"project": line.pairs.get("project", subject.project)} if line.per == "project" else {}


def count_doubt(used: Used) -> str:
    """Return the reason why a count may be too low; empty if there is none."""
    return f"the count is behind ({one_line(used.trouble, 120)})" if used.trouble else ""


def session_doubt(used: Used) -> str:
    """Return the reason why a session's own transcript cannot be trusted; empty if there is none."""
    return (
        "its transcript has lost replies that were counted"
        if used.shrunk
        else "its transcript or a count in it is missing"
        if used.missing
        else ""
    )


@dataclass(frozen=True, slots=True)
class Standing:
    """One line's count in one scope.

    Attributes:
        key: Names line, scope and period.
        used: None if it is unknown.
        bound: The line's amount, or the higher one that a person has allowed.
        until_ms: End of its period; 0 if it has none.
        doubt: Reason why it cannot be checked.
    """

    line: Line
    scope: dict[str, str | None]
    key: str
    used: int | None
    bound: int
    until_ms: int = 0
    doubt: str = ""
    unheard: tuple[str, ...] = ()

    @property
    def is_reached(self) -> bool:
        """True if all is used."""
        return self.used is not None and self.used >= self.bound

    @property
    def is_near(self) -> bool:
        """True from NEAR_PCT percent on, of the line's amount or of the further one that a person has allowed."""
        return (
            self.used is not None
            and 100 * (self.bound - self.used) <= (100 - NEAR_PCT) * self.line.amount
            and self.bound != QUOTA_LIFTED
        )

    @property
    def amounts(self) -> str:
        """The use and the bound, in words."""
        line = self.line
        place = f"of the quota of {self.scope.get('agent')}" if line.measure == "quota" else _PLACES[line.per]
        return f"{line.shown(self.used or 0)} of {line.shown(self.bound)} used {place}"

    @property
    def why(self) -> str:
        """End of the sentence that begins with the limit's name."""
        if self.is_reached:
            return f"is reached: {self.amounts}"
        option = sessions_of(self.scope.get("agent") or "").unsaved_option
        if self.doubt == NO_COUNT and option:
            return f"cannot be checked: {self.doubt} (with `{option}` there is none, so leave that option out)"
        return f"cannot be checked: {self.doubt}"

    def for_hook(self) -> dict[str, Any]:
        """Convert a reached or doubtful limit to the form of :mod:`node.hooks.gate.pauses`."""
        return {
            "rule": self.line.text,
            "then": self.line.then if self.is_reached else "ask",
            "why": self.why,
            "until_ms": self.until_ms,
            "scope": self.scope,
        }


def eta_band_s(left: int, rates: Sequence[float]) -> list[int] | None:
    """Return the seconds until a limit at the highest, middle and lowest of some rates; None if nothing is
    being used.
    """
    rising = sorted((rate for rate in rates if rate > 0), reverse=True)
    if left <= 0:
        return [0, 0, 0]
    return [math.ceil(left / rate) for rate in (rising[0], rising[len(rising) // 2], rising[-1])] if rising else None
