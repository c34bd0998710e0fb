"""While somebody types, a simulated line is kept busy with a short queue. Otherwise the kernel decides."""

from __future__ import annotations

import itertools
import random
from collections import deque

import pytest

from mesh.link.delivery_meter import DeliveryMeter
from mesh.link.keepalive import BUDGET_BYTES_MIN
from mesh.link.send_window import TYPING_S, SendWindow


class Line:
    """A line with an endless queue, and a sender that wakes only for a PONG."""

    def __init__(self) -> None:
        self.meter = DeliveryMeter()
        self.window = SendWindow(self.meter, is_relayed=False)
        self.pongs: deque[tuple[float, int]] = deque()
        self.numbers = itertools.count()
        self.dice = random.Random(1)
        self.now_s = 0.0
        self.free_s = 0.0

    def pour(self, bits_per_s: float, round_trip_s: float, jitter_s: float = 0.0) -> tuple[float, float]:
        """Send for 30 s; returns the share of the line that was used and the longest queue, in the last 10 s."""
        warm_s = self.now_s + 20
        used_s = 0.0
        longest_s = 0.0
        while self.now_s < warm_s + 10:
            self.window.note_typing(self.now_s)
            room_bytes = self.window.room_bytes(self.now_s)
            size_bytes = room_bytes and max(room_bytes, BUDGET_BYTES_MIN)
            self.meter.sent(size_bytes)
            self.free_s = max(self.free_s, self.now_s) + 8 * size_bytes / bits_per_s
            if self.now_s > warm_s:
                used_s += 8 * size_bytes / bits_per_s
                longest_s = max(longest_s, self.free_s - self.now_s)
            if self.window.needs_probe(self.now_s):
                number = next(self.numbers)
                self.meter.pinged(number, self.now_s, is_busy=True)
                self.pongs.append((self.free_s + round_trip_s + self.dice.uniform(0, jitter_s), number))
            if not size_bytes:
                at_s, number = self.pongs.popleft()
                self.now_s = max(self.now_s, at_s)
                self.meter.ponged(number, self.now_s)
        return used_s / 10, longest_s


@pytest.mark.parametrize(
    ("bits_per_s", "round_trip_s", "jitter_s"),
    [(2e6, 0.1, 0), (2e6, 0.002, 0), (10e6, 0.04, 0), (100e6, 0.04, 0), (20e6, 0.03, 0.06), (20e6, 0.2, 0)],
)
def test_a_line_is_kept_busy_with_a_short_queue(bits_per_s: float, round_trip_s: float, jitter_s: float):
    used, longest_s = Line().pour(bits_per_s, round_trip_s, jitter_s)
    assert used >= 0.95
    assert longest_s <= 0.1 + jitter_s


def test_a_line_that_becomes_slower_faster_or_longer_is_found():
    line = Line()
    for bits_per_s, round_trip_s in ((10e6, 0.04), (2.4e6, 0.04), (10e6, 0.04), (10e6, 0.12)):
        used, longest_s = line.pour(bits_per_s, round_trip_s)
        assert used >= 0.9
        assert longest_s <= 0.1


def test_data_in_flight_is_limited_only_while_somebody_types():
    line = Line()
    line.meter.sent(1 << 30)
    assert line.window.room_bytes(0) > 1 << 30
    line.window.note_typing(0)
    assert line.window.room_bytes(1) == 0
    assert line.window.room_bytes(TYPING_S) > 1 << 30
