"""Bounds the bulk data that a link passes on, since no urgent message can overtake it afterwards.

Congestion is left to the kernel: normally only the data that waits unsent is bounded, in the socket and at relays.
While somebody types, the queue in front of the line is kept short too, by a limit on the data in flight.

Source: docs/internals/decisions/0018-link-speed.md.
"""

from __future__ import annotations

import math

from mesh.link.delivery_meter import ROUND_TRIPS, DeliveryMeter

TYPING_S = 10.0
"""Time after a key for which somebody counts as typing."""
TYPING_GAIN = 1.125
"""Round trips of data in flight while somebody types. With just one, a line that became faster would go unnoticed."""
TYPING_QUEUE_S = 0.012
"""Data that may queue in front of the line besides, as seconds of its speed."""
TYPING_BYTES_MIN = 5 * 1024
"""This much may always be in flight. It is so little that the usual round trip is measured anew."""
DRAIN_S = 3.0
"""Longest time after a first key in which only that much is in flight, to measure the round trip as it is now."""
RELAY_QUEUE_S = 0.5
"""Data that may wait at the relays of a circuit, as seconds of its speed. Each relay ends a TCP connection, so the
kernel here never learns of a slow line behind it."""
RELAY_BYTES_MIN = 64 * 1024
UNSENT_S = 0.1
"""Data that may wait unsent in the socket, as seconds of the line's speed; it feeds the line while the node is busy."""
UNSENT_BYTES_MIN = 16 * 1024
UNSENT_BYTES_MAX = 4 * 1024 * 1024
PROBE_S = 0.05
"""Interval of the PINGs that measure a link with much data."""
PROBE_BYTES_MIN = 2 * 1024
"""Less data, such as a key, costs no PING."""
_STEPS = 16
_UNBOUNDED = 1 << 40


class SendWindow:
    """Computes how much bulk data may be sent, from a link's meter. Pure."""

    def __init__(self, meter: DeliveryMeter, *, is_relayed: bool) -> None:
        self._meter = meter
        self._is_relayed = is_relayed
        self._typing_until_s = -math.inf
        self._drain_until_s = -math.inf
        self._drain_until_samples = 0

    def note_typing(self, now_s: float) -> None:
        """Record that a key has crossed the link."""
        if now_s >= self._typing_until_s:
            self._drain_until_s = now_s + DRAIN_S
            self._drain_until_samples = self._meter.samples + ROUND_TRIPS // 2 + 1
        self._typing_until_s = now_s + TYPING_S

    def room_bytes(self, now_s: float) -> int:
        """Return how much bulk data the next payload should have; with 0, it waits for a PONG."""
        limit_bytes = self._limit_bytes(now_s)
        free_bytes = max(0, limit_bytes - self._meter.in_flight_bytes)
        return min(free_bytes, limit_bytes // _STEPS)

    def needs_probe(self, now_s: float) -> bool:
        """Return whether a PING is due. A full window always has one on its way, whose PONG makes room."""
        meter = self._meter
        if meter.unprobed_bytes < PROBE_BYTES_MIN:
            return False
        return now_s - meter.probed_s >= PROBE_S or meter.unprobed_bytes >= self._limit_bytes(now_s) // _STEPS

    def unsent_bytes_max(self) -> int:
        """Return how much may wait unsent in the socket."""
        wanted_bytes = int(self._meter.bytes_a_s * UNSENT_S)
        return min(UNSENT_BYTES_MAX, max(UNSENT_BYTES_MIN, wanted_bytes))

    def _limit_bytes(self, now_s: float) -> int:
        meter = self._meter
        if now_s < self._drain_until_s and meter.samples < self._drain_until_samples:
            return TYPING_BYTES_MIN
        if now_s < self._typing_until_s:
            return max(TYPING_BYTES_MIN, int(meter.bytes_a_s * (TYPING_GAIN * meter.round_trip_s + TYPING_QUEUE_S)))
        if self._is_relayed:
            return max(RELAY_BYTES_MIN, int(meter.bytes_a_s * (2 * meter.round_trip_s + RELAY_QUEUE_S)))
        return _UNBOUNDED
