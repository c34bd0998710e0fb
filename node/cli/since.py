"""The value of ``--since`` for commands that read the journal."""

from __future__ import annotations

from datetime import datetime

from mesh.base.clock import parse_duration_s
from mesh.base.errors import Usage


def parse_since_ms(text: str, now_ms: int) -> int:
    """Convert an age, or a date or time in ISO 8601, to milliseconds since 1970; without a zone the time is local.

    Raises:
        Usage: The text is neither.
    """
    try:
        if "-" not in text:
            return max(0, now_ms - 1000 * parse_duration_s(text))
        return max(0, round(1000 * datetime.fromisoformat(text.strip().upper()).timestamp()))
    except (Usage, ValueError, OverflowError):
        raise Usage(f"--since {text[:40]!r} is neither an age nor a time", hint="write 15m, 7d, 2027-01-31 or 2027-01-31T08:00") from None
