"""Reads the times that options take: ``--since``, ``--until`` and ``--expires``."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s

_DAYS = {"yesterday": -1, "today": 0, "tomorrow": 1}


def read_time_ms(text: str, now_ms: int) -> int | None:
    """Read a date or time in ISO 8601, or a word such as ``today``, as milliseconds since 1970; None for other text.

    A day means its start, and without a zone the time is local.
    """
    typed = text.strip()
    try:
        if (days := _DAYS.get(typed.lower())) is not None:
            moment = datetime.combine(date.fromtimestamp(now_ms / 1000) + timedelta(days), time())
        elif "-" in typed:
            moment = datetime.fromisoformat(typed.upper())
        else:
            return None
        return max(0, round(1000 * moment.timestamp()))
    except (ValueError, OverflowError):
        return None


def parse_since_ms(text: str, now_ms: int) -> int:
    """Convert an age or a time to milliseconds since 1970.

    Raises:
        Usage: The text is neither.
    """
    if (time_ms := read_time_ms(text, now_ms)) is not None:
        return time_ms
    try:
        return max(0, now_ms - 1000 * parse_duration_s(text.strip().removesuffix(" ago")))
    except Usage:
        raise Usage(
            f"--since {text[:40]!r} is neither an age nor a time",
            hint="write 15m, 7d, yesterday, 2027-01-31 or 2027-01-31T08:00",
        ) from None
