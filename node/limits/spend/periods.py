"""Days and weeks in a time zone, and a clock that does not begin a new day by a jump."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, tzinfo
from typing import Literal

from mesh.base.clock import Now
from node.sessions.transcripts.token_usage import SLOT_MS

JUMP_MS = 300_000
"""Lead of the wall clock over the steady clock from which it has jumped."""
DISTRUST_S = 6 * 3600.0
"""Seconds after a jump ahead during which periods begin as if it had not happened."""


@dataclass(frozen=True, slots=True)
class Calendar:
    """Conversion between slots and days; without a zone, in that of this machine."""

    zone: tzinfo | None = None

    def day_of(self, slot: int) -> date:
        """Return the day in which a slot lies."""
        return datetime.fromtimestamp(slot * SLOT_MS // 1000, self.zone).date()

    def first_slot(self, day: date) -> int:
        """Return the slot with which a day begins."""
        return int(datetime.combine(day, time(), self.zone).timestamp()) * 1000 // SLOT_MS

    def bounds(self, period: Literal["day", "week"], slot: int) -> tuple[int, int]:
        """Return the first slot of the day or week in which a slot lies, and that of the next."""
        day = self.day_of(slot)
        first, days = (day, 1) if period == "day" else (day - timedelta(day.weekday()), 7)
        return self.first_slot(first), self.first_slot(first + timedelta(days))

    def fingerprint(self) -> str:
        """Return a text that differs between zones whose days differ."""
        return " ".join(
            str(self.first_slot(date(year, month, 1)) % 96) for year in (2026, 2027) for month in range(1, 13)
        )


class PeriodClock:
    """The time that decides in which period we are; after a jump ahead it goes on from the time before."""

    def __init__(self, now: Now) -> None:
        self._trusted = now
        self._jumped_s: float | None = None

    def time_ms(self, now: Now) -> int:
        """Return the time for a reading of the clocks."""
        expected_ms = self._trusted.wall_ms + int(1000 * (now.steady_s - self._trusted.steady_s))
        if now.wall_ms - expected_ms > JUMP_MS:
            self._jumped_s = now.steady_s if self._jumped_s is None else self._jumped_s
            if now.steady_s - self._jumped_s < DISTRUST_S:
                return expected_ms
        self._trusted, self._jumped_s = now, None
        return now.wall_ms
