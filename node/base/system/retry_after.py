"""Reads the header ``Retry-After`` of push services and certificate authorities."""

from __future__ import annotations

from email.utils import mktime_tz, parsedate_tz

RETRY_AFTER_MS_MAX = 7 * 86_400_000
"""Longest ``Retry-After`` that is believed, which is the longest period of Let's Encrypt's limits."""


def retry_after_ms_untrusted(header: str, now_ms: int) -> int:
    """Read ``Retry-After``, which has seconds or a date, as the time to wait; 0 if it is invalid."""
    try:
        date = parsedate_tz(header)
        wait_ms = 1000 * mktime_tz(date) - now_ms if date else 1000 * int(header)
    except (ValueError, OverflowError, IndexError):
        return 0
    return min(max(wait_ms, 0), RETRY_AFTER_MS_MAX)
