"""Reads the times that options take: ``--since``, ``--until`` and ``--expires``."""

from __future__ import annotations

import math
from datetime import date, datetime, time, timedelta

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s

_DAYS = {"yesterday": -1, "today": 0, "tomorrow": 1}


def read_time_ms(text: str, now_ms: int, *, ends_day: bool = False) -> int | None:
    """Read a date or time in ISO 8601, or a word such as ``today``, as milliseconds since 1970; None for other text.

    A day means its start, or with ``ends_day`` its last millisecond. Without a zone the time is local.
    """
    typed = text.strip()
    try:
        if (days := _DAYS.get(typed.lower())) is not None:
            moment = datetime.combine(date.fromtimestamp(now_ms / 1000) + timedelta(days), time())
        elif "-" in typed:
            moment = datetime.fromisoformat(typed.upper())
        else:
            return None
        if ends_day and (days is not None or len(typed) <= len("2027-01-31")):
            moment += timedelta(days=1, milliseconds=-1)
        return max(0, round(1000 * moment.timestamp()))
    except (ValueError, OverflowError):
        return None


def parse_since_ms(text: str, now_ms: int, option: str = "--since") -> int:
    """Convert an age or a time to milliseconds since 1970. A day after ``--until`` is included.

    Raises:
        Usage: The text is neither.
    """
    if (time_ms := read_time_ms(text, now_ms, ends_day=option == "--until")) is not None:
        return time_ms
    try:
        return max(0, now_ms - 1000 * parse_duration_s(text.strip().removesuffix(" ago")))
    except Usage:
        raise Usage(
            f"{option} {text[:40]!r} is neither an age nor a time",
            hint="write 15m, 7d, yesterday, 2027-01-31 or 2027-01-31T08:00",
        ) from None


def parse_life_s(text: str) -> int:
    """Convert ``--expires``, a duration or a time, to seconds from now.

    Raises:
        Usage: The text is neither, or the time has passed.
    """
    now_ms = round(1000 * datetime.now().timestamp())
    hint = "write 90s, 15m, 1h30m, 30d, tomorrow, 2030-01-31 or 2030-01-31T18:00"
    if (end_ms := read_time_ms(text, now_ms)) is None:
        try:
            return parse_duration_s(text)
        except Usage:
            raise Usage(f"{text[:40]!r} is not a duration or a time", hint=hint) from None
    if end_ms <= now_ms:
        raise Usage(f"{text[:40]!r} has passed; a day means its start", hint=hint)
    return math.ceil((end_ms - now_ms) / 1000)
