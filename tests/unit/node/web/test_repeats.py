"""A request runs at most once."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from node.web import repeats
from node.web.repeats import KEPT_S, LATE_S, Repeats


async def test_a_repeat_that_may_have_run_or_comes_late_does_not_run(
    autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    kept, runs = Repeats(), []

    async def work() -> None:
        runs.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(kept.run)
        await trio.sleep(5)
        with pytest.raises(Refused, match="not known whether this arrived"):
            await kept.once("phone", "from before the start", 10, work)
        await trio.sleep(KEPT_S)
        with pytest.raises(Refused, match="did not arrive in time"):
            await kept.once("phone", "late", int(LATE_S) + 1, work)
        for _ in range(2):
            await kept.once("phone", "in time", 10, work)
        assert len(runs) == 1

        monkeypatch.setattr(repeats, "KEPT_MAX", 1)
        nursery.start_soon(kept.once, "tablet", "slow", 0, trio.sleep_forever)
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(Refused, match="too many requests"):
            await kept.once("tablet", "further", 0, work)
        nursery.cancel_scope.cancel()
