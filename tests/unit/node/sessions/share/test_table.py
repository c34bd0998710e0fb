"""The table of shares on linked machines: clocks, restores, and records of other people."""

from __future__ import annotations

from dataclasses import replace

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused
from mesh.records.kinds import DAY_MS, GRANT, GRANT_REVOCATION
from mesh.records.schemas import AboutBody
from node.sessions.share import table
from node.sessions.share.table import ShareTable
from tests.fuzz.targets.share import SENDER as BEN
from tests.support.fakes.overlays import Clock, founder, open_machine, open_two, until


def table_of(machine) -> ShareTable:
    return ShareTable(machine.database, machine.replica, machine.sealer, lambda: False)


async def test_only_the_owners_machines_change_a_share_and_a_newer_record_does_not_revive_it(tmp_path):
    async with (
        open_two(tmp_path) as (one, two),
        open_machine(tmp_path / "desk", await one.invited("desk", for_person="ben")) as desk,
    ):
        here, there, bens = map(table_of, (one, two, desk))
        ben = one.replica.member(desk.id)
        share, _ = await here.add("shop", ben, "detail")
        (record,) = one.replica.entries(GRANT)
        await desk.replica.publish(GRANT_REVOCATION, share.key, encode(AboutBody(desk.id, b"")))
        await bens.add("vault", ben, "cost")
        await until(lambda: len(two.replica.entries(GRANT)) == 2 and two.replica.entries(GRANT_REVOCATION))
        assert there.levels_for(ben) == {"shop": "detail"}
        assert there.levels_for(replace(ben, owner=bytes(16))) == there.levels_for(replace(ben, state="expelled")) == {}
        await there.end([share])
        await until(lambda: not here.shares())
        await one.replica.publish(GRANT, share.key, record.body)
        assert table_of(one).shares() == table_of(two).shares() == []


async def test_a_link_has_the_grants_only_once_the_revocations_have_arrived(tmp_path):
    async with open_machine(tmp_path / "one", founder()) as one:
        goods, shares = await one.invited("two"), table_of(one)
        await shares.end([(await shares.add("shop", BEN, "cost"))[0]])
        async with open_machine(tmp_path / "two", goods) as two:
            await until(lambda: two.linked(one) and two.overlay.links[one.id].exchange.has_grants)
            assert two.replica.entries(GRANT_REVOCATION)


async def test_no_clock_ends_or_revives_a_share_and_its_record_is_renewed(tmp_path):
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        share, _ = await table_of(one).add("shop", BEN, "cost")
        clock.shift_ms = 400 * DAY_MS
        assert (one.replica.entries(GRANT), table_of(one).shares()) == ([], [share])
        await table_of(one)._check(False)
        assert len(one.replica.entries(GRANT)) == 1
        clock.shift_ms = -400 * DAY_MS
        await table_of(one).end([share])
        for days in (-400, 0, 400, 4000):
            clock.shift_ms = days * DAY_MS
            assert table_of(one).shares() == []


async def test_after_a_restore_only_new_shares_are_served_until_an_own_machine_has_synced(tmp_path, monkeypatch):
    async with open_machine(tmp_path / "one", founder()) as one:
        await table_of(one).add("vault", BEN, "cost")
        await table_of(one).suspend()
        shares = table_of(one)
        await shares.add("shop", BEN, "cost")
        monkeypatch.setattr(table, "SHARES_MAX", 2)
        await shares.add("shop", BEN, "status")
        with pytest.raises(Refused, match="limit"):
            await shares.add("third", BEN, "status")
        await shares._check(False)
        assert shares.levels_for(BEN) == {"shop": "status"}
        await shares._check(True)
        assert shares.levels_for(BEN) == {"shop": "status", "vault": "cost"}


async def test_no_share_is_served_to_a_relay_after_a_restore_under_another_key_or_after_an_expulsion(tmp_path):
    async with open_machine(tmp_path / "one", founder()) as one:
        shares = table_of(one)
        share, _ = await shares.add("shop", BEN, "cost")
        assert (shares.shares_for(BEN), shares.shares_for(replace(BEN, roles=frozenset({"relay"})))) == ([share], [])
        assert ShareTable(one.database, one.replica, one.sealer, lambda: True).shares_for(BEN) == []
        [record] = one.replica.entries(GRANT)
        assert shares._unsealed(replace(record, key=bytes(len(record.key)))) is None
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(type(one.replica), "members", lambda _: [replace(BEN, state="expelled")])
            await shares._check(False)
        assert shares.shares() == []
