"""The daily raise of phones behind a relay."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Unreachable
from node.inbox.daily_raise import DailyRaise


async def test_one_answer_a_day_is_sent_despite_races_restarts_and_lost_replies(tmp_path: Path) -> None:
    sent = []

    async def send(daily: DailyRaise, day: int) -> None:
        with suppress(Refused, Unreachable):
            async with daily.use():
                sent.append(day)
                raise Unreachable("no reply")

    for day in (0, 0, 1):
        now = replace(read_clock(), wall_ms=1_800_000_000_000 + day * 86_400_000)
        daily = DailyRaise(str(tmp_path), lambda now=now: now)
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(send, daily, day)
    assert sent == [0, 1]
