"""Readings of quotas from all machines of one owner, and the rule that says which of them counts.

Clocks are trusted only towards holding. A reading ends when the wall clock and the steady clock both say so, and it
gives way to a lower one only if that is newer by the clocks of the two machines and also became known here later.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated

from mesh.base.clock import Now
from mesh.base.codec import Count, Range, Size
from node.base.agents.parts.extras import WINDOWS_MS, Report

LOGIN_BYTES = 5
"""Bytes of the keyed hash that stands for an account."""
PUBLISHED_MAX = 8
"""Readings in a machine's record; of more, the fullest are published."""
KNOWN_MAX = 512
"""Readings that a machine keeps; of more, the emptiest are dropped."""
SLACK_MS = 15 * 60_000
"""Difference up to which two times of reset belong to the same window."""
_TIME_MAX = (1 << 47) - 1
Time = Annotated[int, Range(0, _TIME_MAX)]


@dataclass(frozen=True, slots=True)
class Reading:
    """The use of one window of one login.

    Attributes:
        at_ms: Time of the reading, by the clock of its machine.
        resets_ms: End of the window, by the vendor's clock; None if the agent did not state it.
    """

    login: Annotated[bytes, Size(LOGIN_BYTES, LOGIN_BYTES)]
    agent: Annotated[str, Size(1, 16)]
    window: Annotated[str, Size(1, 8)]
    used_pct: Annotated[int, Range(0, 100)]
    at_ms: Time
    resets_ms: Time | None


@dataclass(frozen=True, slots=True)
class QuotaBody:
    """A machine's own readings, the content of its sealed record."""

    readings: Annotated[tuple[Reading, ...], Count(PUBLISHED_MAX)]


@dataclass(frozen=True, slots=True)
class Known:
    """A reading as this machine keeps it.

    Attributes:
        author: Machine that took it.
        turn: Rises with each arrival of readings.
        until_ms: Its end on the wall clock.
        steady_ms: Its end on the steady clock; 0 after a reboot.
    """

    author: Annotated[bytes, Size(0, 32)]
    reading: Reading
    turn: Time
    until_ms: Time
    steady_ms: Time

    @property
    def place(self) -> tuple[bytes, bytes, str]:
        """Machine, login and window; each has one reading."""
        return self.author, self.reading.login, self.reading.window

    def left_ms(self, now: Now) -> int:
        """Return the time for which it still counts; 0 if it is over."""
        by_wall = self.until_ms - now.wall_ms
        # More than a window is left only if the clock was set back.
        return max(
            0,
            self.steady_ms - int(now.steady_s * 1000),
            by_wall if by_wall <= WINDOWS_MS[self.reading.window] + SLACK_MS else 0,
        )


def reading_of(report: Report, login: bytes, agent: str, now_ms: int) -> Reading:
    """Make a reading of an agent's report; it cannot be from the future."""
    at_ms = max(0, min(now_ms, report.at_ms or now_ms))
    return Reading(
        login, agent, report.window, report.used_pct, at_ms, report.resets_ms and min(report.resets_ms, _TIME_MAX)
    )


def with_readings(
    known: Sequence[Known], arrived: Iterable[tuple[bytes, Reading]], now: Now, fresh_ms: int
) -> tuple[Known, ...]:
    """Add readings, each with its machine, and drop those of windows that are over.

    Args:
        known: The readings so far.
        arrived: Readings, of which those that are known already change nothing.
        now: This machine's clocks.
        fresh_ms: Time for which a reading without a reset counts.
    """
    found, turn = {one.place: one for one in known}, max((one.turn for one in known), default=0) + 1
    for author, reading in arrived:
        place = author, reading.login, reading.window
        before = found.get(place)
        if reading.window not in WINDOWS_MS or (
            before and (before.reading == reading or reading.at_ms < before.reading.at_ms <= now.wall_ms)
        ):
            continue
        longest_ms = WINDOWS_MS[reading.window] + SLACK_MS
        until_ms = min(reading.resets_ms or reading.at_ms + fresh_ms, min(reading.at_ms, now.wall_ms) + longest_ms)
        if reading.resets_ms is not None and now.wall_ms < reading.resets_ms <= now.wall_ms + longest_ms:
            until_ms = reading.resets_ms
        steady_ms = int(now.steady_s * 1000) + until_ms - now.wall_ms if until_ms > now.wall_ms else 0
        found[place] = Known(author, reading, turn, until_ms, steady_ms)
    # A reading that is over stays while others of its window count, because it may have replaced them.
    open_windows = {one.place[1:] for one in found.values() if one.left_ms(now)}
    kept = sorted(
        (one for one in found.values() if one.place[1:] in open_windows),
        key=lambda one: (-one.reading.used_pct, one.place),
    )
    return tuple(kept[:KNOWN_MAX])


def standing(known: Sequence[Known], now: Now) -> list[Known]:
    """Return the reading that counts for each login and window: the fullest that is neither over nor replaced."""
    windows: dict[tuple[bytes, str], list[Known]] = {}
    for one in known:
        windows.setdefault(one.place[1:], []).append(one)
    found = []
    for _, group in sorted(windows.items()):
        counting = [one for one in group if one.left_ms(now) and not any(_replaces(other, one) for other in group)]
        if counting:
            found.append(max(counting, key=lambda one: (one.reading.used_pct, one.until_ms)))
    return found


def _replaces(new: Known, old: Known) -> bool:
    if new.reading.resets_ms and old.reading.resets_ms and new.reading.resets_ms + SLACK_MS < old.reading.resets_ms:
        return False
    return new.reading.at_ms > old.reading.at_ms and new.turn >= old.turn
