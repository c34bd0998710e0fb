"""Clock readings, durations and hybrid logical versions.

Pure modules never read a clock: the I/O layer calls :func:`read_clock` and passes them a :class:`Now`.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

FUTURE_MS_MAX = 10 * 60 * 1000
"""Tolerated lead of a record's version over this machine's clock; a record further ahead is held back, not stored."""
VERSION_MAX = (1 << 63) - 1
"""The largest version of a record: 63 bits."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_BOOT_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


@dataclass(frozen=True, slots=True)
class Now:
    """One reading of the wall clock and of the steady clock.

    Attributes:
        wall_ms: This machine's wall clock, in milliseconds since 1970; it may be wrong and may jump.
        steady_s: Seconds since an arbitrary start; counts on while the machine sleeps and never jumps.
    """

    wall_ms: int
    steady_s: float

    @property
    def wall_s(self) -> int:
        """The wall clock in whole seconds."""
        return self.wall_ms // 1000


def read_clock() -> Now:
    """Read this machine's wall clock and steady clock.

    Linux's monotonic clock stops during suspend, so the boot-time clock is used where it exists.
    """
    return Now(time.time_ns() // 1_000_000, time.clock_gettime(_BOOT_CLOCK))


def next_version(wall_ms: int, newest: int) -> int:
    """Return the version for a machine's next record: a hybrid logical clock value of 48 bits of milliseconds and 16
    bits of counter.

    Args:
        wall_ms: This machine's wall clock.
        newest: The greatest version this author ever used, or 0.

    Returns:
        A version greater than ``newest`` and not older than the wall clock.

    Source: Kulkarni et al., "Logical Physical Clocks", 2014.
    """
    return max(wall_ms << 16, newest + 1)


def version_ms(version: int) -> int:
    """Return the wall-clock time in a version, in milliseconds since 1970."""
    return version >> 16


def rfc3339(wall_ms: int | None) -> str | None:
    """Write a time for JSON: RFC 3339, UTC, milliseconds; None stays None."""
    if wall_ms is None:
        return None
    moment = datetime.fromtimestamp(wall_ms / 1000, UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.") + f"{wall_ms % 1000:03d}Z"


def shown_time(at_ms: int) -> str:
    """Write a time for a text that machines in other time zones show too."""
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(at_ms // 1000))


def parse_rfc3339_ms(text: str) -> int | None:
    """Parse an RFC 3339 time with a time zone; None for any other text, since transcripts contain anything."""
    try:
        moment = datetime.fromisoformat(text[:40])
        if moment.tzinfo is None:
            return None
        wall_ms = (moment - _EPOCH) // timedelta(milliseconds=1)
    except (ValueError, OverflowError):
        return None
    return wall_ms if 0 <= wall_ms < (1 << 47) else None
