"""Records of grants: encrypted names, and the quota that they have in common with shares."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused
from mesh.records.kinds import GRANT, GRANT_REVOCATION, KINDS
from mesh.records.schemas import AboutBody
from node.machines.access.handlers import AccessHandlers
from node.sessions.share import grant_records, table
from node.sessions.share.grant_records import grant_of, unseal_names
from query.access.grant_store import Register
from query.access.messages import EXPIRES_S_MAX, PER_DAY_MAX, RATE_PER_MIN_MAX, GrantBody
from tests.fuzz.targets.share import SENDER as BEN
from tests.support.fakes.overlays import founder, open_machine, open_two, until
from tests.unit.node.sessions.share.test_table import table_of


async def publish_largest_grant(machine) -> GrantBody:
    body = GrantBody(
        bytes(10),
        bytes(32),
        "p" * 64,
        ("s" * 16,) * 4,
        EXPIRES_S_MAX,
        RATE_PER_MIN_MAX,
        PER_DAY_MAX,
        machine.id,
        "l" * 80,
        bytes(10),
    )
    await machine.replica.publish(GRANT, body.grant, encode(AboutBody(machine.id, encode(body))))
    return body


async def test_an_earlier_record_is_encrypted_once_even_if_the_register_lacks_its_grant(tmp_path):
    async with open_machine(tmp_path / "one", founder()) as one:
        body = await publish_largest_grant(one)
        with closing(Register(tmp_path / "grants.db")) as register:
            access = AccessHandlers(one.replica, register, one.sealer)
            await access.publish()
            (entry,) = one.replica.entries(GRANT)
            await access.publish()
        assert one.replica.entries(GRANT) == [entry]
        assert (b"p" * 16 in entry.body, b"l" * 16 in entry.body) == (False, False)
        assert unseal_names(grant_of(entry), one.id, one.sealer) == body
        assert unseal_names(grant_of(entry), bytes(16), one.sealer).project == "(encrypted)"


async def test_ended_records_never_displace_an_active_grant_or_share(tmp_path, monkeypatch):
    monkeypatch.setitem(KINDS, GRANT, replace(KINDS[GRANT], quota=4))
    monkeypatch.setattr(grant_records, "RECORDS_MAX", 4)
    async with open_machine(tmp_path / "one", founder()) as one:
        shares = table_of(one)
        lasting = {(await publish_largest_grant(one)).grant, (await shares.add("vault", BEN, "cost"))[0].key}
        for _ in range(6):
            new, _ = await shares.add("shop", BEN, "cost")
            assert {entry.key for entry in one.replica.entries(GRANT)} == {*lasting, new.key}
        await shares.add("fourth", BEN, "cost")
        with pytest.raises(Refused, match="4 grants and shares"):
            await shares.add("fifth", BEN, "cost")
        await one.replica.publish(GRANT_REVOCATION, bytes(10), encode(AboutBody(one.id, b"")))
        await shares.add("fifth", BEN, "cost")
        assert {entry.key for entry in one.replica.entries(GRANT)} == {share.key for share in shares.shares()}


async def test_a_displaced_revocation_is_published_again_while_its_share_has_a_record(tmp_path, monkeypatch):
    monkeypatch.setitem(KINDS, GRANT_REVOCATION, replace(KINDS[GRANT_REVOCATION], quota=1))
    monkeypatch.setattr(table, "CHECK_S", 0)
    async with open_two(tmp_path) as (one, two):
        share, _ = await table_of(one).add("shop", BEN, "cost")
        there = table_of(two)
        await until(there.shares)
        await there.end([share])
        await two.replica.publish(GRANT_REVOCATION, b"later", encode(AboutBody(two.id, b"")))
        assert there.shares() == []
        await there._check(False)
        assert [entry.key for entry in two.replica.entries(GRANT_REVOCATION)] == [share.key]
