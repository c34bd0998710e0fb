"""The times at which the node looks for insights."""

from collections import Counter
from types import SimpleNamespace

import trio

from mesh.base.errors import OurFault
from node.learning.review.feature import DAY_S, FIRST_S, PAUSE_FACTOR, run_searching


async def test_daily_and_every_ten_decisions_with_pauses_also_after_an_error(autojump_clock, nursery):
    written, began, start_s = trio.lowlevel.ParkingLot(), [], trio.current_time()
    journal = SimpleNamespace(counts=Counter(), wait_written=written.park)

    async def search():
        began.append(round(trio.current_time() - start_s))
        await trio.sleep(1)
        raise OurFault("the file cannot be read")

    nursery.start_soon(run_searching, journal, search, lambda: len(began) < 4)
    for at_s, count in ((2000, 9), (3000, 1), (3010, 50)):
        await trio.sleep_until(start_s + at_s)
        journal.counts["gate.decided"] += count
        written.unpark_all()
    await trio.sleep(5 * DAY_S)
    assert began == [FIRST_S, 3000, 3001 + PAUSE_FACTOR, 3001 + PAUSE_FACTOR + DAY_S]
