"""What pings tell of a circuit."""

from __future__ import annotations

from mesh.link.delivery_meter import ROUND_TRIP_KEPT_S, DeliveryMeter
from mesh.link.send_window import SocketState


def test_a_pong_acknowledges_all_before_its_ping_once():
    meter = DeliveryMeter()
    assert not meter.sent(100), "a key costs no ping"
    for number in (1, 2, 3):
        assert meter.sent(5000)
        meter.pinged(number, 0.0, held_back=False)
    meter.ponged(2, 0.5)
    meter.ponged(1, 0.6)
    assert meter.state() == SocketState(5000, 0, 0.5, 20_200, False)


def test_a_slower_route_raises_the_round_trip_and_a_queue_does_not():
    meter, later_s = DeliveryMeter(), 2 * ROUND_TRIP_KEPT_S
    steps = [(0, 5000, 0.25, 0.25), (1, 5000, 0.5, 0.25), (later_s, 100_000, 1, 0.25), (later_s + 1, 5000, 0.5, 0.5)]
    for number, (at_s, size_bytes, took_s, round_trip_s) in enumerate(steps):
        meter.sent(size_bytes)
        meter.pinged(number, at_s, held_back=False)
        meter.ponged(number, at_s + took_s)
        assert meter.state().round_trip_s == round_trip_s
