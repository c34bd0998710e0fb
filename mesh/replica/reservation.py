"""A stored bound on the versions of records that are not stored, so that versions never go back after a crash. Pure.

The wall clock is no such bound: a machine without a battery starts with an earlier time.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import VERSION_MAX, Now, version_ms
from mesh.base.codec import Range, Size, added_later

RESERVED_MS = 200_000
"""Time that one write reserves. After a power cut, versions may be this far ahead of the clock."""
SLACK_MS = 50
"""By how much the wall clock may outrun the steady one; any restart takes longer."""
_Time = Annotated[int, Range(0, VERSION_MAX >> 16)]


@dataclass(frozen=True, slots=True)
class Reservation:
    """Versions begin at ``first_ms``, rise no faster than the steady clock, and stay below ``until_ms``.

    Attributes:
        steady_ms: The steady clock at ``first_ms``.
        author: The machine's id at that time; empty if it was not stored. A new key does not inherit a wrong clock.
    """

    first_ms: _Time
    steady_ms: _Time
    until_ms: _Time
    author: Annotated[bytes, Size(0, 16)] = added_later(b"")

    def covers(self, version: int, now: Now) -> bool:
        """Return whether a version may be used without storing it."""
        return version_ms(version) < min(self.until_ms, self._reached_ms(now) + SLACK_MS)

    def greatest_version(self, now: Now) -> int:
        """Return a version that is not less than any that was used before this start."""
        return self._reached_ms(now) << 16

    def _reached_ms(self, now: Now) -> int:
        passed_ms = int(now.steady_s * 1000) - self.steady_ms
        if passed_ms < 0:  # The system has restarted, so nothing tells how long the node went on.
            return self.until_ms
        return min(self.until_ms, self.first_ms + passed_ms + 1)


NO_RESERVATION = Reservation(0, 0, 0)


def reserve(author: bytes, version: int, now: Now) -> Reservation:
    """Make a reservation from a version on. It ends by the clock, so that repeated power cuts add up no lead."""
    first_ms = version_ms(version)
    return Reservation(first_ms, int(now.steady_s * 1000), max(first_ms + 1, now.wall_ms + RESERVED_MS), author)
