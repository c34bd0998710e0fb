"""Measures a link's speed, usual round trip and data in flight, from end to end.

A socket reports only on the way to the first relay, proxy or ssh, while data may queue behind any of them. So payloads
end with a numbered PING, which every version answers. Its PONG acknowledges all that was sent up to it.
"""

from __future__ import annotations

import statistics
from collections import deque
from dataclasses import dataclass

PROBES_MAX = 1024
"""Maximum number of unanswered PINGs that are remembered; beyond that the oldest is forgotten."""
UNLOADED_BYTES_MAX = 10 * 1024
"""With more data in flight in either direction, a round trip includes this link's own queue, and is no usual one."""
ROUND_TRIPS = 5
"""The usual round trip is the median of so many."""
RATE_S = 2.0
"""The speed of a line is the best one measured within this time."""


@dataclass(frozen=True, slots=True)
class _Probe:
    """A PING, with the meter's totals when it was sent."""

    number: int
    at_s: float
    sent_bytes: int
    acknowledged_bytes: int
    received_bytes: int
    acknowledged_s: float
    is_busy: bool


@dataclass(frozen=True, slots=True)
class _Rate:
    at_s: float
    bytes_a_s: float


class DeliveryMeter:
    """Computes the state of a line from PINGs and PONGs. Pure.

    Attributes:
        bytes_a_s: The speed; 0 until it is measured.
        round_trip_s: The usual round trip; 0 until it is measured.
        samples: How often it was measured.
        unprobed_bytes: Data that was sent since the last PING.
        probed_s: Time of the last PING.
    """

    def __init__(self) -> None:
        self.bytes_a_s = 0.0
        self.round_trip_s = 0.0
        self.samples = 0
        self.unprobed_bytes = 0
        self.probed_s = 0.0
        self._probes: deque[_Probe] = deque(maxlen=PROBES_MAX)
        self._round_trips_s: deque[float] = deque(maxlen=ROUND_TRIPS)
        self._falling_rates: deque[_Rate] = deque(maxlen=PROBES_MAX)
        self._sent_bytes = 0
        self._acknowledged_bytes = 0
        self._acknowledged_s = 0.0
        self._received_bytes = 0

    @property
    def in_flight_bytes(self) -> int:
        """Data that was sent, and that no PONG has acknowledged."""
        return self._sent_bytes - self._acknowledged_bytes

    def sent(self, payload_bytes: int) -> None:
        """Count a payload."""
        self._sent_bytes += payload_bytes
        self.unprobed_bytes += payload_bytes

    def received(self, payload_bytes: int) -> None:
        """Count a payload of the peer."""
        self._received_bytes += payload_bytes

    def pinged(self, number: int, now_s: float, *, is_busy: bool) -> None:
        """Record a PING behind the last payload; ``is_busy`` if more data waits to be sent."""
        self.unprobed_bytes = 0
        self.probed_s = now_s
        if not self._probes:
            self._acknowledged_s = now_s
        totals = (self._sent_bytes, self._acknowledged_bytes, self._received_bytes)
        self._probes.append(_Probe(number, now_s, *totals, self._acknowledged_s, is_busy))

    def ponged(self, number: int, now_s: float) -> None:
        """Record a PONG. It counts for earlier PINGs too, since a peer answers only the newest."""
        probe = None
        while self._probes and self._probes[0].number <= number:
            probe = self._probes.popleft()
        if probe is None:
            return
        self._acknowledged_bytes = probe.sent_bytes
        self._acknowledged_s = now_s
        delivered_bytes = probe.sent_bytes - probe.acknowledged_bytes
        if max(delivered_bytes, self._received_bytes - probe.received_bytes) <= UNLOADED_BYTES_MAX:
            self._round_trips_s.append(now_s - probe.at_s)
            self.samples += 1
            self.round_trip_s = statistics.median_low(self._round_trips_s)
        # From PONG to PONG, since those that follow a lost packet arrive in a burst.
        rate = _Rate(now_s, delivered_bytes / max(now_s - probe.acknowledged_s, 1e-6))
        # A link that has little to send must not forget what its line can carry.
        if probe.is_busy or rate.bytes_a_s > self.bytes_a_s:
            self._add_rate(rate)

    def _add_rate(self, rate: _Rate) -> None:
        rates = self._falling_rates
        while rates and rates[-1].bytes_a_s <= rate.bytes_a_s:
            rates.pop()
        rates.append(rate)
        while rates[0].at_s < rate.at_s - RATE_S:
            rates.popleft()
        self.bytes_a_s = rates[0].bytes_a_s
