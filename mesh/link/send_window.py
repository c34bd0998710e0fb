"""Limits the bulk data in flight on a connection to about what the line carries in one round trip.

If bulk data fills the queue in front of a slow line, every other message waits behind it, whatever its priority. The
system reports how fast the peer acknowledges data, and how long a round trip takes with an empty queue. Their product
is sent; further bulk data waits in this process, where control messages can overtake it.

Source: the bandwidth-delay product as a limit, as in BBR (Cardwell and others, 2016).
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass

QUEUE_S = 0.010
"""Bulk data that may queue in front of the line, as seconds of its speed; the rest waits here, where
control messages overtake it."""
QUEUE_ROUND_TRIPS = 1 / 8
"""Bulk data that may queue in front of the line, as a share of the round trip; the greater of QUEUE_S and this
applies. With less queued, the line would seem slower than it is, and an increase of its speed would go unnoticed."""
FLAT_MAX = 3
"""A new connection may have twice as much data in flight, so that a long line is filled quickly. This ends after so
many round trips in a row in which the measured speed did not grow by a quarter."""
IN_FLIGHT_BYTES_MIN = 16 * 1024
"""This much data may always be in flight, so that the speed of a new connection can be measured."""
UNSENT_S = 0.004
"""Data that may wait unsent in the system, as seconds of the line's speed."""
UNSENT_BYTES_MIN = 5 * 1024
"""This much data may always wait unsent in the system, which sends less for a moment while
it measures the round trip."""
RATE_S = 2.0
"""The speed of a line is the best one measured within this time."""
LOOK_S = 0.005
"""Interval at which the operating system is queried for the state of the connection; it is queried earlier if nothing
may be sent."""
ROOM_BYTES_MIN = 4 * 1024
"""If the limit for data in flight leaves room for fewer bytes than this, bulk data waits."""
UNBOUNDED = 1 << 40


@dataclass(frozen=True, slots=True)
class SocketState:
    """The state of a connection as the operating system reports it.

    Attributes:
        unacknowledged_bytes: Bytes passed to the system that the peer has not acknowledged.
        unsent_bytes: Those of them that were not sent yet.
        round_trip_s: The shortest round trip.
        bytes_a_s: Speed at which the peer last acknowledged data.
        held_back: True if the sender had too little data to fill the line; the speed is then only a lower limit.
    """

    unacknowledged_bytes: int
    unsent_bytes: int
    round_trip_s: float
    bytes_a_s: float
    held_back: bool


class SendWindow:
    """Computes how much bulk data may be passed to the system now.

    Attributes:
        room_bytes: That amount; below ROOM_BYTES_MIN nothing may be sent.
    """

    def __init__(self) -> None:
        self.room_bytes = UNBOUNDED
        self._rates: deque[tuple[float, float]] = deque()
        self._look_at_s = 0.0
        self._flat = 0
        self._round = (0.0, 0.0)
        self._was_short = False

    def is_due(self, now_s: float) -> bool:
        """Return whether to query the system before sending more."""
        return now_s >= self._look_at_s or self.room_bytes < ROOM_BYTES_MIN

    def learn(self, seen: SocketState | None, now_s: float) -> None:
        """Update the limit for bulk data in flight from the connection's state; None, if the system does not report it,
        removes the limit.

        A speed measured while the sender was idle counts only if it is the best one; else a link that sends
        little would forget what its line can carry. A line that became slower is still noticed, since it then
        carries less than it is given.
        """
        self._look_at_s = now_s + LOOK_S
        if seen is None:
            self.room_bytes = UNBOUNDED
            return
        rates = self._rates
        if not seen.held_back or not rates or seen.bytes_a_s >= rates[0][1]:
            while rates and rates[-1][1] <= seen.bytes_a_s:
                rates.pop()
            rates.append((now_s, seen.bytes_a_s))
            while rates[0][0] < now_s - RATE_S:
                rates.popleft()
        best, trip_s = rates[0][1], seen.round_trip_s
        self._note_growth(best, trip_s, now_s)
        gain = 2 if self._flat < FLAT_MAX else 1
        most = ROOM_BYTES_MIN + int(gain * best * (trip_s + max(QUEUE_S, trip_s * QUEUE_ROUND_TRIPS)))
        standing = max(IN_FLIGHT_BYTES_MIN, most) - seen.unacknowledged_bytes
        unsent = max(UNSENT_BYTES_MIN, int(best * UNSENT_S)) - seen.unsent_bytes
        self.room_bytes = min(standing, unsent)
        self._was_short = self._was_short or self.room_bytes < ROOM_BYTES_MIN

    def _note_growth(self, best: float, trip_s: float, now_s: float) -> None:
        """Count the round trips in which this limit held data back although the line's speed no longer grew."""
        ends_s, before = self._round
        if now_s < ends_s or not self._was_short:
            return
        self._flat = 0 if best >= 1.25 * before and self._flat < FLAT_MAX else self._flat + 1
        self._round = (now_s + max(trip_s, LOOK_S), max(best, before))
        self._was_short = False

    def sent(self, payload_bytes: int) -> None:
        """Subtract a payload that was passed to the system."""
        self.room_bytes -= payload_bytes
