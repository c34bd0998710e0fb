"""Measures speed, round trip and data in flight of a circuit, for ``mesh.link.send_window``.

A socket reports only on the way to the first relay, while data may queue at any of them. So payloads end with a
numbered PING, which every version answers. Its PONG acknowledges all that was sent up to it.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass

from mesh.link.send_window import IN_FLIGHT_BYTES_MIN, SocketState

PROBE_BYTES = 4 * 1024
"""Data after which a PING is due; far less than may always be in flight, so that a full window gets an answer."""
PROBES_MAX = 1024
"""Maximum number of unanswered PINGs that are remembered; beyond that the oldest is forgotten."""
ROUND_TRIP_KEPT_S = 10.0
"""Age at which the shortest round trip gives way to one measured with little in flight: the route may have slowed."""


@dataclass(frozen=True, slots=True)
class _Probe:
    """A PING, with the meter's totals when it was sent."""

    number: int
    at_s: float
    sent_bytes: int
    acknowledged_bytes: int
    held_back: bool


class DeliveryMeter:
    """Computes from PINGs and PONGs what the system reports of a socket. Pure."""

    def __init__(self) -> None:
        self._probes: deque[_Probe] = deque(maxlen=PROBES_MAX)
        self._sent_bytes = self._probed_bytes = self._acknowledged_bytes = 0
        self._round_trip_s, self._round_trip_at_s = 0.0, -math.inf
        self._bytes_a_s, self._held_back = 0.0, True

    def state(self) -> SocketState:
        """Return the newest measurements."""
        in_flight_bytes = self._sent_bytes - self._acknowledged_bytes
        return SocketState(in_flight_bytes, 0, self._round_trip_s, self._bytes_a_s, self._held_back)

    def sent(self, payload_bytes: int) -> bool:
        """Count a payload; returns whether it should end with a PING."""
        self._sent_bytes += payload_bytes
        return self._sent_bytes - self._probed_bytes >= PROBE_BYTES

    def pinged(self, number: int, now_s: float, *, held_back: bool) -> None:
        """Record the PING at the end of the last payload; ``held_back`` if nothing more waits to be sent."""
        self._probed_bytes = self._sent_bytes
        self._probes.append(_Probe(number, now_s, self._sent_bytes, self._acknowledged_bytes, held_back))

    def ponged(self, number: int, now_s: float) -> None:
        """Record a PONG. It counts for earlier PINGs too, since a peer answers only the newest."""
        probe = None
        while self._probes and self._probes[0].number <= number:
            probe = self._probes.popleft()
        if probe is None:
            return
        took_s, in_flight_bytes = max(now_s - probe.at_s, 1e-6), probe.sent_bytes - probe.acknowledged_bytes
        self._acknowledged_bytes = probe.sent_bytes
        self._bytes_a_s, self._held_back = in_flight_bytes / took_s, probe.held_back
        is_outdated = now_s - self._round_trip_at_s > ROUND_TRIP_KEPT_S and in_flight_bytes <= IN_FLIGHT_BYTES_MIN
        if is_outdated or not 0 < self._round_trip_s < took_s:
            self._round_trip_s, self._round_trip_at_s = took_s, now_s
