"""Payload sizes adapt to the line; liveness follows received data, through sleep and clock changes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from mesh.base.clock import Now
from mesh.link.frames import PAYLOAD_BYTES_MAX, PAYLOAD_BYTES_MIN
from mesh.link.keepalive import (
    BUDGET_BYTES_MAX,
    BUDGET_BYTES_MIN,
    HOLD_S,
    LAG_S,
    QUIET_FAR_S,
    QUIET_S,
    SILENT_S,
    TICK_S,
    WRITE_S,
    Liveness,
    LivenessAction,
    PayloadBudget,
)


def test_a_slow_line_gets_small_payloads() -> None:
    budget = PayloadBudget()
    rate = 1_250_000
    for _ in range(20):
        budget.sent(budget.bytes_max, budget.bytes_max / rate)
    assert 0.5 * HOLD_S * rate < budget.bytes_max < 1.5 * HOLD_S * rate


def test_a_fast_line_gets_large_payloads_and_small_ones_are_not_measured() -> None:
    budget = PayloadBudget()
    budget.sent(200, 3.0)
    before = budget.bytes_max
    for _ in range(20):
        budget.sent(budget.bytes_max, 1e-4)
    assert budget.bytes_max == BUDGET_BYTES_MAX > before


@given(st.lists(st.tuples(st.integers(0, BUDGET_BYTES_MAX), st.floats(0, 1000)), max_size=50))
def test_the_budget_stays_in_bounds(sends: list[tuple[int, float]]) -> None:
    budget = PayloadBudget()
    for size, took_s in sends:
        budget.sent(size, took_s)
        assert BUDGET_BYTES_MIN <= budget.bytes_max <= BUDGET_BYTES_MAX


def test_the_multiplexer_takes_every_budget() -> None:
    assert PAYLOAD_BYTES_MIN <= BUDGET_BYTES_MIN
    assert BUDGET_BYTES_MAX <= PAYLOAD_BYTES_MAX


class Peer:
    """Ticks a Liveness with both clocks in step."""

    def __init__(self, *, initiator: bool = True) -> None:
        self.now = Now(1_000_000_000, 500.0)
        self.liveness = Liveness(self.now, initiator=initiator)

    def tick(
        self,
        seconds: float = TICK_S,
        *,
        received: bool = False,
        ago_s: float = 0,
        sent_ago_s: float = 0,
        arriving: bool = False,
        writing_s: float = 0,
        wall_s: float | None = None,
    ) -> LivenessAction:
        wall_ms = self.now.wall_ms + int((seconds if wall_s is None else wall_s) * 1000)
        self.now = Now(wall_ms, self.now.steady_s + seconds)
        return self.liveness.tick(
            self.now,
            received_ago_s=ago_s if received else None,
            sent_ago_s=sent_ago_s,
            arriving=arriving,
            writing_s=writing_s,
        )


def test_a_talking_peer_is_not_asked() -> None:
    peer = Peer()
    assert {peer.tick(received=True) for _ in range(60)} == {LivenessAction.REST}


def test_the_initiator_gives_a_sign_of_life_while_it_only_receives() -> None:
    assert Peer().tick(received=True, sent_ago_s=QUIET_S) is LivenessAction.PING
    assert Peer(initiator=False).tick(received=True, sent_ago_s=60) is LivenessAction.REST


@given(st.lists(st.floats(-0.02, 0.02), min_size=60, max_size=60))
def test_a_quiet_link_costs_one_ping_in_five_ticks_by_the_initiator(jitters_s: list[float]) -> None:
    """The question is a sign of life for the other side, which does not ask by itself."""
    near, far = Peer(), Peer(initiator=False)
    asked = False
    asks = 0
    for jitter_s in jitters_s:
        asked, was = near.tick(TICK_S + jitter_s, received=asked, ago_s=0.95) is LivenessAction.PING, asked
        asks += asked
        assert far.tick(TICK_S + jitter_s, received=was, ago_s=0.95) is LivenessAction.REST
    assert asks == 60 / 5


@given(st.floats(0, TICK_S), st.booleans())
def test_a_silent_peer_is_asked_once_and_gone_within_8_s_on_both_sides(ago_s: float, initiator: bool) -> None:
    """Half-open after sleep of the other side, a pulled cable, dropped packets."""
    peer = Peer(initiator=initiator)
    peer.tick(received=True, ago_s=ago_s)
    last_s, asked_s = peer.now.steady_s - ago_s, []
    while (verdict := peer.tick(min(TICK_S, peer.liveness.left_s + 0.01))) is not LivenessAction.SILENT:
        asked_s += [peer.now.steady_s - last_s] * (verdict is LivenessAction.PING)
    assert SILENT_S <= peer.now.steady_s - last_s < 7.6
    assert [at_s >= (QUIET_S if initiator else QUIET_FAR_S) for at_s in asked_s] == [True]


def test_a_payload_on_its_way_is_a_sign_of_life_but_not_for_ever() -> None:
    """A peer on a slow line stays; one that never ends a payload does not."""
    peer = Peer()
    ticks = 1
    while peer.tick(arriving=True) is not LivenessAction.SILENT:
        ticks += 1
    assert WRITE_S <= ticks * TICK_S <= WRITE_S + SILENT_S + TICK_S


def test_waking_asks_at_once_and_gives_the_peer_time_to_answer() -> None:
    """This machine slept, or its loop was held up; missing data does not count against the peer."""
    for away_s in (300, SILENT_S + 1, TICK_S + LAG_S + 0.1):
        peer = Peer()
        assert peer.tick(away_s) is LivenessAction.PING
        verdicts = [peer.tick() for _ in range(int(SILENT_S / TICK_S) + 1)]
        assert verdicts[-1] is LivenessAction.SILENT
        assert LivenessAction.SILENT not in verdicts[:-1]

        peer = Peer()
        assert peer.tick(away_s) is LivenessAction.PING
        assert all(peer.tick(received=True) is LivenessAction.REST for _ in range(20))


def test_a_wall_clock_that_jumps_causes_a_probe_only() -> None:
    for wall_s in (3600, -3600):
        peer = Peer()
        assert peer.tick(received=True, wall_s=wall_s) is LivenessAction.PING
        assert all(peer.tick(received=True) is not LivenessAction.SILENT for _ in range(20))


def test_a_peer_that_does_not_read_is_too_slow() -> None:
    """It may talk as much as it likes."""
    peer = Peer()
    assert peer.tick(received=True, writing_s=WRITE_S - 1) is LivenessAction.REST
    assert peer.tick(received=True, writing_s=WRITE_S) is LivenessAction.TOO_SLOW
