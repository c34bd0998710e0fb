"""The times in which this machine held paths, and who got them afterwards; the fence for results of tasks and jobs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from node.coordination.claims.exclusive.turn import Turn
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.paths import covers

HELD_PERIODS_MAX = 200
"""Ended claims that a machine remembers of a repository; a result made under an older one is not checked against it."""
SUCCESSORS_MAX = 8


@dataclass(frozen=True, slots=True)
class HeldPeriod:
    """One claim of this machine.

    Attributes:
        until_ms: Wall time of its end; None while it is held.
        successors: Claims of others on its paths with higher tokens.
    """

    claim: ExclusiveClaim
    until_ms: int | None = None
    is_lost: bool = False
    successors: tuple[ExclusiveClaim, ...] = ()


@dataclass(slots=True)
class HeldPeriods:
    """The periods of one repository, by the id of the claim."""

    rows: dict[str, HeldPeriod] = field(default_factory=dict)

    def begin(self, turn: Turn, claim: ExclusiveClaim) -> None:
        """Note a grant."""
        self._put(turn, HeldPeriod(claim))
        ended = [one.claim for one in self.rows.values() if one.until_ms is not None]
        for old in sorted(ended, key=lambda one: one.token or 0)[:-HELD_PERIODS_MAX]:
            del self.rows[old.id]
            turn.save("tenure", old.id, None)

    def end(self, turn: Turn, key: str, *, is_lost: bool) -> None:
        """Note the end of a claim."""
        if key in self.rows:
            self._put(turn, replace(self.rows[key], until_ms=turn.wall_ms, is_lost=is_lost))

    def see(self, turn: Turn, later: ExclusiveClaim) -> None:
        """Note a grant of the keeper with each period whose paths it is the first to take over."""
        for period in [
            one
            for one in self.rows.values()
            if one.until_ms is not None and (one.claim.token or 0) < (later.token or 0)
        ]:
            if len(period.successors) >= SUCCESSORS_MAX or later.owner == period.claim.owner:
                continue
            is_known = all(
                any(covers(known, path) for one in period.successors for known in one.paths) for path in later.paths
            )
            if not is_known and period.claim.overlap(later.paths, folds=later.folds):
                self._put(turn, replace(period, successors=(*period.successors, later)))

    def during(self, since_ms: int, until_ms: int) -> Iterator[HeldPeriod]:
        """List the ended periods that overlap a time."""
        return (
            one
            for one in self.rows.values()
            if one.until_ms is not None and one.until_ms >= since_ms and one.claim.since_ms <= until_ms
        )

    def _put(self, turn: Turn, period: HeldPeriod) -> None:
        self.rows[period.claim.id] = period
        turn.save("tenure", period.claim.id, period)
