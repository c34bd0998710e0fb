"""Watchers wake once for what they watch, and leave nothing behind."""

from __future__ import annotations

import pytest
import trio

from mesh.link.ticks import next_tick
from mesh.replica.kind_watchers import KindWatchers


def test_watchers_are_notified_once_for_their_kinds():
    wakes = KindWatchers()
    one, other = wakes.watch([1]), wakes.watch([2, 3])
    for _ in range(3):
        wakes.wake({1})
    one.receive_nowait()
    for channel in (one, other):
        with pytest.raises(trio.WouldBlock):
            channel.receive_nowait()
    wakes.wake({3, 9})
    other.receive_nowait()


def test_watchers_that_went_away_are_forgotten():
    """A browser that comes and goes a thousand times leaves nothing behind."""
    wakes = KindWatchers()
    staying = wakes.watch([1])
    for _ in range(1000):
        wakes.watch([1]).close()
        wakes.wake({1})
    assert len(wakes) == 1
    staying.receive_nowait()


async def test_loops_of_one_period_wake_together(autojump_clock: trio.testing.MockClock) -> None:
    await trio.sleep(0.3)
    assert next_tick(1.0) == pytest.approx(trio.current_time() // 1 + 1)
    woken = []

    async def loop(later_s: float) -> None:
        await trio.sleep(later_s)
        for _ in range(3):
            await trio.sleep_until(next_tick(1.0))
            woken.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        for later_s in (0.1, 0.2, 0.3):
            nursery.start_soon(loop, later_s)
    assert len(set(woken)) == 3
    assert len(woken) == 9


async def test_closed_watches_of_a_kind_that_never_changes_do_not_pile_up():
    wakes = KindWatchers()
    for _ in range(10):
        wakes.watch([1]).close()
    with wakes.watch([1]):
        assert len(wakes) == 1
