"""The reusable event of the node's loops."""

from __future__ import annotations

import trio
from trio.testing import MockClock, assert_checkpoints, wait_all_tasks_blocked

from node.base.wakeup import Wakeup


async def test_changes_during_the_work_give_one_wake_up(autojump_clock: MockClock):
    wakeup = Wakeup()
    wakeup.set()
    wakeup.set()
    with assert_checkpoints():
        assert await wakeup.wait()
    assert not await wakeup.wait(5)
    assert trio.current_time() == 5
    wakeup.set()
    wakeup.clear()
    assert not await wakeup.wait(0)


async def test_a_cancelled_wait_leaves_the_change_to_the_next():
    wakeup = Wakeup()
    wakeup.set()
    with trio.move_on_after(0):
        await wakeup.wait()
    assert await wakeup.wait(0)


async def test_a_change_reaches_every_waiter_and_every_event_taken_before_it(nursery: trio.Nursery):
    wakeup, woken = Wakeup(), []

    async def wait(name: str) -> None:
        await wakeup.wait()
        woken.append(name)

    for name in "ab":
        nursery.start_soon(wait, name)
    before = wakeup.next()
    await wait_all_tasks_blocked()
    wakeup.set()
    after = wakeup.next()
    await wait_all_tasks_blocked()
    assert sorted(woken) == ["a", "b"]
    assert (before.is_set(), after.is_set()) == (True, False)
