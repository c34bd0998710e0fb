"""Forgotten machines: left out of lists on all machines of one owner, until they are back."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import trio

from mesh.records.kinds import FORGOTTEN
from mesh.replica.forgotten import RENEW_MS, ForgottenMachines
from tests.support.fakes.overlays import Clock, founder, open_machine, open_two, until


async def test_a_machine_is_forgotten_on_all_machines_of_its_owner_and_on_no_other(tmp_path: Path):
    async with (
        open_two(tmp_path) as (one, mine),
        open_machine(tmp_path / "guest", await one.invited("guest", for_person="ben")) as guest,
    ):
        lists = [ForgottenMachines(machine.database, machine.replica) for machine in (one, mine, guest)]
        lost = await one.invited("lost")
        gone = next(member for member in one.replica.members() if member.name == "lost")
        gone = replace(gone, state="gone", last_seen_ms=1)
        async with trio.open_nursery() as nursery:
            for forgotten in lists:
                nursery.start_soon(forgotten.run)
            await lists[0].forget([gone])
            await until(lambda: lists[1].hides(gone) and guest.replica.entries(FORGOTTEN))
            nursery.cancel_scope.cancel()
        assert lost.keys
        assert [forgotten.hides(gone) for forgotten in lists] == [True, True, False]
        assert ForgottenMachines(mine.database, mine.replica).hides(gone), "after a restart too"
        assert not lists[1].hides(replace(gone, state="live"))
        assert not lists[1].hides(replace(gone, last_seen_ms=1 << 47)), "it was back since"
        assert lists[1].hides(replace(gone, state="expelled", last_seen_ms=1 << 47))


async def test_records_are_renewed_before_they_expire(tmp_path: Path):
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        await one.invited("lost")
        forgotten = ForgottenMachines(one.database, one.replica)
        await forgotten.forget(one.replica.members())
        (first,) = one.replica.entries(FORGOTTEN)
        clock.shift_ms = RENEW_MS + 1000
        async with trio.open_nursery() as nursery:
            nursery.start_soon(forgotten.run)
            await until(lambda: one.replica.entries(FORGOTTEN)[0].version > first.version)
            nursery.cancel_scope.cancel()
        assert one.replica.entries(FORGOTTEN)[0].body == first.body
