"""The last look at the fleet reaches the owner's machines only, and outlasts its record."""

from __future__ import annotations

from pathlib import Path

import trio

from mesh.records.kinds import DAY_MS, LAST_LOOK
from node.sessions.fleet.last_look import LastLook
from tests.support.fakes.overlays import Clock, founder, open_machine, open_two, until


async def test_a_look_is_stored_on_the_other_machines_of_the_owner(tmp_path: Path):
    async with (
        open_two(tmp_path) as (one, mine),
        open_machine(tmp_path / "guest", await one.invited("guest", for_person="ben")) as guest,
    ):
        here, there, bens = (
            LastLook(machine.database, machine.replica, machine.sealer) for machine in (one, mine, guest)
        )
        listed_since: list[int] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(there.run, listed_since.append)
            await here.record()
            await until(lambda: listed_since and guest.replica.entries(LAST_LOOK))
            nursery.cancel_scope.cancel()
        assert bens.at_ms() == 0
        await one.replica.withdraw(LAST_LOOK, b"look")
        await until(lambda: not mine.replica.entries(LAST_LOOK))
        assert LastLook(mine.database, mine.replica, mine.sealer).at_ms() == here.at_ms() == listed_since[0] > 0


async def test_the_weekend_can_still_be_opened_after_the_first_look_on_monday(tmp_path: Path):
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one, trio.open_nursery() as nursery:
        look = LastLook(one.database, one.replica, one.sealer)
        listed_since: list[int] = []
        looks = []
        nursery.start_soon(look.run, listed_since.append)
        for days, kept in ((0, 0), (3, 0), (4, 1)):
            clock.shift_ms = days * DAY_MS
            listed_since.clear()
            await look.record()
            looks.append(look.at_ms())
            await until(lambda: listed_since)
            assert listed_since[-1] == looks[kept]
        clock.shift_ms = 0
        assert look.at_ms() == 0, "a look by a clock that was ahead hides nothing"
        nursery.cancel_scope.cancel()
