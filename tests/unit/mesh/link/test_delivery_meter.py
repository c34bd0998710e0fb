"""What pings tell of a line."""

from __future__ import annotations

from mesh.link.delivery_meter import RATE_S, DeliveryMeter


def deliver(meter: DeliveryMeter, at_s: float, size_bytes: int, took_s: float, *, is_busy: bool = True) -> None:
    meter.sent(size_bytes)
    meter.pinged(1, at_s, is_busy=is_busy)
    meter.ponged(1, at_s + took_s)


def test_a_pong_acknowledges_all_before_its_ping_once():
    meter = DeliveryMeter()
    for number in (1, 2, 3):
        meter.sent(5000)
        meter.pinged(number, 0.0, is_busy=True)
    meter.ponged(2, 0.5)
    meter.ponged(1, 0.6)
    assert (meter.in_flight_bytes, meter.round_trip_s, meter.bytes_a_s) == (5000, 0.5, 20_000)


def test_the_usual_round_trip_follows_the_line_but_neither_a_queue_nor_one_lucky_ping():
    meter = DeliveryMeter()
    for took_s in (0.25, 0.25, 0.01):
        deliver(meter, 0, 100, took_s)
    for _ in range(9):
        deliver(meter, 0, 100_000, 1)
    assert meter.round_trip_s == 0.25
    for _ in range(3):
        deliver(meter, 0, 100, 0.5)
    assert meter.round_trip_s == 0.5


def test_a_speed_measured_while_idle_does_not_replace_a_better_one():
    meter = DeliveryMeter()
    deliver(meter, 0, 1_000_000, 1)
    deliver(meter, 2 * RATE_S, 1000, 1, is_busy=False)
    assert meter.bytes_a_s == 1_000_000
    deliver(meter, 3 * RATE_S, 1000, 1)
    assert meter.bytes_a_s == 1000
