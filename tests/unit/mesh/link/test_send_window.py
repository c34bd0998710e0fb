"""The limit for data in flight: a simulated line is kept busy, its queue short, and a change of its speed
is noticed.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

import pytest

from mesh.link.send_window import (
    IN_FLIGHT_BYTES_MIN,
    LOOK_S,
    QUEUE_ROUND_TRIPS,
    QUEUE_S,
    RATE_S,
    ROOM_BYTES_MIN,
    UNBOUNDED,
    UNSENT_BYTES_MIN,
    SendWindow,
    SocketState,
)

STEP_S = 0.001


@dataclass
class Line:
    """A line with a queue in front of it, and a system that sends up to a window and measures by acknowledgements."""

    bytes_a_s: float
    delay_s: float
    queue: float = 0.0
    unsent: float = 0.0
    window: float = 400_000.0
    flying: deque[tuple[float, float]] = field(default_factory=deque)
    acknowledged: deque[tuple[float, float]] = field(default_factory=deque)
    carried: float = 0.0
    idle: bool = False

    @property
    def socket_state(self) -> float:
        return self.unsent + self.queue + sum(amount for _, amount in self.flying)

    def step(self, now_s: float) -> None:
        free = max(0.0, self.window - (self.socket_state - self.unsent))
        sent = min(self.unsent, free)
        self.unsent -= sent
        self.queue += sent
        amount = min(self.queue, self.bytes_a_s * STEP_S)
        self.idle = amount < self.bytes_a_s * STEP_S
        self.queue -= amount
        self.carried += amount
        self.flying.append((now_s + 2 * self.delay_s, amount))
        while self.flying and self.flying[0][0] <= now_s:
            self.acknowledged.append((now_s, self.flying.popleft()[1]))
        while self.acknowledged and self.acknowledged[0][0] < now_s - 2 * self.delay_s - 0.005:
            self.acknowledged.popleft()

    def told(self) -> SocketState:
        rate = sum(amount for _, amount in self.acknowledged) / (2 * self.delay_s + 0.005)
        return SocketState(int(self.socket_state), int(self.unsent), 2 * self.delay_s, rate, self.idle)


def pour(line: Line, bound: SendWindow, begin_s: float, seconds: float) -> tuple[float, float]:
    """Send bulk as the bound allows; returns the share of the line that was used and the longest wait, of the last
    half.
    """
    longest, carried = 0.0, 0.0
    steps = int(seconds / STEP_S)
    for number in range(steps):
        now_s = begin_s + number * STEP_S
        if bound.is_due(now_s):
            bound.learn(line.told(), now_s)
        if bound.room_bytes >= ROOM_BYTES_MIN:
            payload = min(bound.room_bytes, 192 * 1024)
            bound.sent(payload)
            line.unsent += payload
        line.step(now_s)
        if number == steps // 2:
            longest, carried = 0.0, line.carried
        longest = max(longest, (line.queue + line.unsent) / line.bytes_a_s)
    return (line.carried - carried) / (line.bytes_a_s * seconds / 2), longest


@pytest.mark.parametrize(
    ("bits_per_s", "delay_s"), [(10e6, 0.020), (10e6, 0.002), (100e6, 0.020), (1e9, 0.001), (2e6, 0.050), (100e6, 0.1)]
)
def test_a_line_is_kept_busy_with_a_short_queue(bits_per_s: float, delay_s: float):
    line, bound = Line(bits_per_s / 8, delay_s), SendWindow()
    line.window = 4 * line.bytes_a_s * delay_s + 200_000
    used, longest_s = pour(line, bound, 0.0, 8.0)
    assert used >= 0.95
    always_s = (IN_FLIGHT_BYTES_MIN + UNSENT_BYTES_MIN) / line.bytes_a_s
    assert longest_s <= max(2 * max(QUEUE_S, 2 * delay_s * QUEUE_ROUND_TRIPS), always_s)


def test_a_line_that_becomes_slower_and_faster_again_is_found():
    line, bound = Line(1_250_000, 0.020), SendWindow()
    pour(line, bound, 0.0, 6.0)
    for pace, begin_s in ((300_000, 6.0), (1_250_000, 20.0)):
        line.bytes_a_s = pace
        # The system's own window shrinks where a queue builds up.
        line.window = pace * 0.040 + 30_000
        used, longest_s = pour(line, bound, begin_s, 10.0)
        assert used >= 0.9
        assert longest_s <= 0.12


def test_a_speed_measured_while_idle_does_not_replace_a_better_one():
    bound = SendWindow()
    bound.learn(SocketState(0, 0, 0.040, 1_000_000, False), 0.0)
    for second in range(1, 20):
        bound.learn(SocketState(0, 0, 0.040, 1_000, True), second)
    assert bound.room_bytes == UNSENT_BYTES_MIN
    assert bound._rates[0][1] == 1_000_000
    bound.learn(SocketState(0, 0, 0.040, 1_000, False), 20 + RATE_S)
    assert bound._rates[0][1] == 1_000


def test_without_socket_information_there_is_no_limit():
    bound = SendWindow()
    assert bound.is_due(0.0)
    bound.learn(None, 0.0)
    bound.sent(1 << 30)
    assert bound.room_bytes > UNBOUNDED // 2
    assert not bound.is_due(LOOK_S / 2)
    assert bound.is_due(LOOK_S)


def test_the_system_is_queried_again_when_the_room_is_used_up():
    bound = SendWindow()
    bound.learn(SocketState(0, 0, 0.040, 10_000_000, False), 0.0)
    assert not bound.is_due(0.001)
    bound.sent(bound.room_bytes)
    assert bound.is_due(0.001)
