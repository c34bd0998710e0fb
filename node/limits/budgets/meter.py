"""Measures limit lines against the ledger, the quota and what persons have allowed."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace

from mesh.base.clock import Now
from node.base.config.project_names import names_of
from node.hooks.gate.pauses import applies
from node.limits.budgets.limit_lines import (
    CLOCK_JUMPED,
    QUOTA_LIFTED,
    Line,
    Standing,
    Subject,
    count_doubt,
    eta_band_s,
    scope_of,
    session_doubt,
)
from node.limits.budgets.stored_state import Memory
from node.limits.spend.ledger import FleetLedger
from node.limits.spend.use import Period, Used

RATE_WINDOWS_S = (900, 3_600, 4 * 3_600)
"""Spans over which the three rates of an estimate are taken."""
SAMPLE_S = 60.0
"""Least time between two samples of a count that the ledger has no history of."""
SAMPLED_MAX = 256
"""Such counts; the samples of the oldest are dropped."""
_QUARTER_MS = 900_000
_WINDOWS = {"session": ("5h",), "week": ("7d",)}
_PERIODS: dict[str, Period] = {"day": "day", "week": "week", "project": "ever"}


class Meter:
    """Computes standings.

    Args:
        ledger: The fleet's use.
        quota: Returns the used percentage of an agent's login by window.
        memory: The allowances.
        clock: Reads this machine's clocks.

    Attributes:
        names_of: Lists the names of a project's clones.
    """

    def __init__(
        self, ledger: FleetLedger, quota: Callable[[str], Mapping[str, int]], memory: Memory, clock: Callable[[], Now]
    ) -> None:
        self._ledger, self._quota, self._memory, self._clock = ledger, quota, memory, clock
        self._samples: dict[str, deque[tuple[float, int]]] = {}
        self._shared: dict[str, Standing] = {}
        self.names_of: Callable[[str], Sequence[str]] = names_of

    def begin(self) -> None:
        """Begin a new look, in which a count that subjects share is read once."""
        self._shared = {}

    def own_use(self, subject: Subject) -> Used:
        """Return the use of a session or task."""
        return (
            self._ledger.task(subject.session) if subject.task else self._ledger.session(subject.agent, subject.session)
        )

    def standings(self, lines: Iterable[Line], subject: Subject, *, doubt: str | None = None) -> list[Standing]:
        """Measure the lines that bind a subject.

        Args:
            lines: Limit lines.
            subject: The session or task.
            doubt: Given for a subject that makes calls: the reason why it is not counted, or empty.
        """
        names = self.names_of(subject.project) if subject.project else ()
        found = [
            self.standing(line, subject)
            for line in lines
            if applies(line.pairs, subject.agent, subject.project, task=subject.task, names=names)
        ]
        if found and doubt is not None and (doubt := session_doubt(self.own_use(subject)) or doubt):
            key, scope = f"{subject.agent} {subject.session}|", {"agent": subject.agent, "session": subject.session}
            if not self._memory.allowed(key + doubt):
                found += [Standing(one.line, dict(scope), key, None, one.bound, doubt=doubt) for one in found]
        return found

    def standing(self, line: Line, subject: Subject) -> Standing:
        """Measure one line in the scope of a subject."""
        scope = scope_of(line, subject)
        key = f"{line.id}|{' '.join(map(str, scope.values()))}|"
        if (known := self._shared.get(key)) is None:
            measure = self._of_quota if line.measure == "quota" else self._of_ledger
            known = measure(Standing(line, scope, key, None, line.amount), subject)
            doubt = "" if self._memory.allowed(known.key + known.doubt) else known.doubt
            known = self._shared[key] = replace(
                known, bound=max(line.amount, self._memory.allowed(known.key)), doubt=doubt
            )
            self._sample(known)
        return replace(known, line=line)

    def _of_quota(self, empty: Standing, subject: Subject) -> Standing:
        readings = self._quota(subject.agent)
        used = max(
            (readings[window] for window in _WINDOWS.get(empty.line.per, readings) if window in readings), default=None
        )
        if used is None:
            return replace(empty, doubt=f"no quota of the login of {subject.agent} is known")
        if not (found := replace(empty, used=used)).is_near:
            self._memory.forget(found.key)  # The window has been reset, or its reading is known again.
        return found

    def _of_ledger(self, empty: Standing, subject: Subject) -> Standing:
        line = empty.line
        used = (
            self._ledger.period(_PERIODS[line.per], _project(empty)) if line.per in _PERIODS else self.own_use(subject)
        )
        found = replace(empty, used=_amount(line, used), doubt=count_doubt(used), unheard=used.unheard)
        if line.per not in ("day", "week"):
            return found
        bounds_ms = self._ledger.bounds_ms("day" if line.per == "day" else "week")
        doubt = CLOCK_JUMPED if self._memory.has_jumped(line.per, bounds_ms, self._clock()) else found.doubt
        return replace(found, key=f"{found.key}{bounds_ms[0]}|", until_ms=bounds_ms[1], doubt=doubt)

    async def go_on(self, standing: Standing) -> str:
        """Apply a person's yes to a reached or doubtful limit, and return what it allows.

        Raises:
            OurFault: Nothing is allowed.
        """
        line = standing.line
        if not standing.is_reached:
            if standing.doubt == CLOCK_JUMPED:
                await self._memory.accept_clock()
            else:
                await self._memory.allow(standing.key + standing.doubt, 1)
            return "calls continue; the counted spending still applies"
        bound = QUOTA_LIFTED if line.measure == "quota" else (standing.used or 0) + line.amount
        await self._memory.allow(standing.key, bound)
        return (
            "calls continue until the quota is reset"
            if line.measure == "quota"
            else f"calls continue up to {line.shown(bound)}"
        )

    def _sample(self, standing: Standing) -> None:
        if standing.used is None or (standing.line.per in _PERIODS and standing.line.measure != "quota"):
            return
        now_s, samples = (
            self._clock().steady_s,
            self._samples.setdefault(standing.key, deque(maxlen=int(RATE_WINDOWS_S[-1] / SAMPLE_S))),
        )
        if not samples or now_s - samples[-1][0] >= SAMPLE_S:
            samples.append((now_s, standing.used))
        if len(self._samples) > SAMPLED_MAX:
            del self._samples[next(iter(self._samples))]

    def eta_s(self, standing: Standing) -> list[int] | None:
        """Estimate the earliest, likely and latest time until a limit is reached, from the rates in RATE_WINDOWS_S."""
        if standing.used is None or standing.bound == QUOTA_LIFTED:
            return None
        now, rates = self._clock(), []
        for window_s in RATE_WINDOWS_S:
            if standing.key in self._samples:
                at_s, used = next(
                    (one for one in self._samples[standing.key] if one[0] >= now.steady_s - window_s), (now.steady_s, 0)
                )
                rates.append((standing.used - used) / (now.steady_s - at_s) if now.steady_s > at_s else 0)
            else:
                at_ms = (now.wall_ms - 1_000 * window_s) // _QUARTER_MS * _QUARTER_MS
                rates.append(
                    1_000
                    * _amount(standing.line, self._ledger.since(at_ms, _project(standing)))
                    / (now.wall_ms - at_ms)
                )
        band = eta_band_s(standing.bound - standing.used, rates)
        if band and standing.until_ms and now.wall_ms + 1_000 * band[0] > standing.until_ms:
            return None  # Its count begins anew before that.
        return band


def _project(standing: Standing) -> str | None:
    return standing.scope.get("project") or standing.line.pairs.get("project")


def _amount(line: Line, used: Used) -> int:
    return used.micro + used.guessed if line.measure == "usd" else used.tokens
