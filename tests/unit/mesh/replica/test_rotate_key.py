"""Key rotation over real links: step by step, from both sides, with clones and without answers."""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.errors import Refused
from mesh.base.names import NodeId, base32, fingerprint_text, node_id
from mesh.records.certificates import LIFE_S, Expulsion
from mesh.records.kinds import CERTIFICATE, EXPULSION, LESSON, ROTATION, SESSION, SUCCESSION
from mesh.records.record import Record
from mesh.records.rotation import ASKED_MS_MAX, DAY_MS
from mesh.replica import store
from mesh.replica.keystore import finish_rotation, has_next_key, make_next_key, read_identity, read_key
from mesh.replica.rotate_key import PURPOSE, ROTATION_MESSAGES, Acknowledged, KeyRotation, Successor, only_one
from tests.support.fakes.overlays import Clock, Machine, founder, open_machine, open_two, until


def rotating(machine: Machine, clock: Any = None) -> KeyRotation:
    return KeyRotation(
        machine.folder,
        machine.database,
        machine.identity,
        machine.replica,
        clock or machine.replica._read_clock,
        secrets.token_bytes,
    )


@asynccontextmanager
async def acknowledging(machine: Machine) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rotating(machine).run_acknowledging, machine.overlay.incoming(range(PURPOSE, PURPOSE + 1)))
        yield
        nursery.cancel_scope.cancel()


async def let_in(admin: Machine, member: Machine) -> SigningKey:
    """A member requests a new key, and the admin approves it once the request has arrived."""
    new = await rotating(member).ask()
    at_admin = rotating(admin)
    await until(lambda: at_admin.asking(member.id))
    await at_admin.let_in(only_one(at_admin.asking(member.id), "other", fingerprint_text(new.public)[:6].upper()), None)
    await until(lambda: rotating(member).certificate_of(new))
    return new


async def test_a_members_new_key_is_let_in_and_it_comes_back_as_the_same_machine(tmp_path: Path):
    """The old key is valid until the new one is approved; the link is restored without a new invite."""
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("other")
        async with open_machine(tmp_path / "other", goods) as other:
            old = other.id
            await until(lambda: one.linked(other) and other.linked(one))
            await other.replica.publish(LESSON, b"k", other.sealer.seal(b"lesson"))
            await other.replica.publish(SESSION, b"s", other.sealer.seal(b"session"))
            await until(lambda: one.replica.entries(SESSION))
            new = await let_in(one, other)
            assert [m.node for m in one.replica.members()] == [old], "nobody sees a second machine"
            assert one.linked(other)
            shutil.copytree(tmp_path / "other", tmp_path / "copy")
            await rotating(other).take_over(new)
            assert other.replica.withdrawn(LESSON) == {}, "nobody forgot that lesson: the new key publishes it again"
            await until(lambda: not other.overlay.links)
            assert [m.node for m in one.replica.members()] == [node_id(new.public)]
        async with open_machine(tmp_path / "other") as other:
            assert other.id == node_id(new.public) != old
            assert not has_next_key(tmp_path / "other")
            await until(lambda: one.linked(other) and other.linked(one))
            (seen,) = one.replica.members()
            before = one.replica.member(old)
            assert before is not None
            assert (seen.name, seen.owner, seen.roles, seen.mine, seen.state) == (
                "other",
                before.owner,
                before.roles,
                True,
                "live",
            )
            assert (before.name, before.state) == ("other", "gone"), "what the old key wrote has a name"
            await until(lambda: one.replica.entries(SESSION) == [])
            await other.replica.publish(LESSON, b"k", other.sealer.seal(b"lesson"))
            await until(lambda: [entry.author for entry in one.replica.entries(LESSON)] == [other.id])
            async with open_machine(tmp_path / "copy") as copy:
                await until(lambda: old in copy.replica.members_now.retired)
                assert copy.id not in one.overlay.links
                with pytest.raises(Refused, match="replaced this key"):
                    await copy.overlay.connect([one.address], one.id)


async def test_a_machine_with_a_new_key_is_found_at_its_old_address(tmp_path: Path):
    """The other machine does not know of the new key, and connects to the old one at its address."""
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("other")
        async with open_machine(tmp_path / "other", goods) as other:
            await until(lambda: one.linked(other) and other.linked(one))
            port, old = int(other.address.rpartition(":")[2]), other.id
            # As if it had dialled: which of the two did is chance.
            await one.overlay._scheduler.remember(old, other.address)
            new = await let_in(one, other)
            one.cut()
            await until(lambda: not other.overlay.links)
            await rotating(other).take_over(new)
        async with open_machine(tmp_path / "other", port=port) as other:
            other.overlay._scheduler._candidates = lambda *_: []  # type: ignore[method-assign]  # it dials nobody
            assert old not in one.replica.members_now.retired
            one.cut_off = False
            await until(lambda: one.linked(other))
            await until(lambda: old in one.replica.members_now.retired)
            assert [m.node for m in one.replica.members()] == [other.id]


async def test_another_machine_acknowledges_what_it_has_stored_and_nothing_else(tmp_path: Path):
    """If the root approved the key, a peer acknowledges it; one that lacks a record does not answer."""
    async with open_two(tmp_path) as (one, other):
        one_rotating, root = rotating(one), read_key(tmp_path / "one" / "identity" / "root.key")
        new = await one_rotating.ask()
        with pytest.raises(Refused, match="only the root"):
            await one_rotating.let_in(only_one(one_rotating.asking(one.id), "one", ""), None)
        await one_rotating.let_in(only_one(one_rotating.asking(one.id), "one", ""), root)
        assert one_rotating.certificate_of(new)
        async with acknowledging(other):
            assert await one_rotating.acknowledged_by(new, one.overlay, other.id)
            assert other.replica.members_now.let_in(one.id) == {node_id(new.public)}
            assert not await one_rotating.acknowledged_by(new, one.overlay, NodeId(bytes(16))), "nobody is there"
            succession = store.register(one.database.reader, one.id, SUCCESSION, node_id(new.public))
            assert succession is not None
            for request in (
                b"",
                encode(Expulsion(bytes(16), ())),
                ROTATION_MESSAGES.encode(Acknowledged(bytes(16))),
                ROTATION_MESSAGES.encode(Successor(succession.wire, succession.wire[:-1])),
            ):
                channel = await one.overlay.open_channel(other.id, PURPOSE, request)
                with pytest.raises(Exception, match=r"not acknowledged|ended|closed"):
                    assert await channel.receive() is not None
        assert one_rotating.kept() == (one.replica.members_now.certificates[other.id].fingerprint,)
        await one_rotating.take_over(new)
        await until(lambda: not one.overlay.links)
        assert other.replica.member(other.id)
        assert not other.replica.members_now.is_out(other.replica.members_now.certificates[other.id]), (
            "what the old key issued stays"
        )


async def test_a_key_is_acknowledged_while_its_gossiped_certificate_is_being_stored(tmp_path: Path, monkeypatch):
    """The disk has a record a moment before the members do."""
    async with open_two(tmp_path) as (one, other), trio.open_nursery() as nursery:
        one_rotating, root = rotating(one), read_key(tmp_path / "one" / "identity" / "root.key")
        new = await one_rotating.ask()
        await until(lambda: other.replica.members_now.asking(one.id))
        put, on_disk, go_on = other.replica.cache.put, trio.Event(), trio.Event()

        async def slow_put(records: list[Record], *, are_own: bool) -> list[Record]:
            fresh = await put(records, are_own=are_own)
            if any(record.kind == CERTIFICATE for record in fresh):
                on_disk.set()
                await go_on.wait()
            return fresh

        async def release() -> None:
            go_on.set()

        monkeypatch.setattr(other.replica.cache, "put", slow_put)
        await one_rotating.let_in(only_one(one_rotating.asking(one.id), "one", ""), root)
        await on_disk.wait()
        request = ROTATION_MESSAGES.encode(one_rotating._stands_on(node_id(new.public)))
        nursery.start_soon(release)  # It runs when the next line first waits.
        assert await rotating(other).acknowledge_untrusted(request, one.id) == Acknowledged(node_id(new.public))


async def test_reasons_to_refuse_a_new_key(tmp_path: Path):
    """Two rotations in a day, an expelled machine, another key already approved, a missing owner key,
    several requests.
    """
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        goods = await one.invited("other")
        bens = await one.invited("bens", for_person="ben")
        admin = rotating(one, clock)
        async with (
            open_machine(tmp_path / "other", goods, clock=clock) as other,
            open_machine(tmp_path / "bens", bens, clock=clock) as ben,
        ):
            await until(lambda: one.linked(other, ben))
            with pytest.raises(Refused, match="no new key"):
                only_one(admin.asking(other.id), "other", "")
            new = await rotating(other, clock).ask()
            assert (await rotating(other, clock).ask()).public == new.public, "asking again is the same key"
            os.remove(tmp_path / "other" / "identity" / "next.key")
            lost = await rotating(other, clock).ask()
            await until(lambda: len(admin.asking(other.id)) == 2)
            with pytest.raises(Refused, match="2 new keys"):
                only_one(admin.asking(other.id), "other", "")
            await admin.let_in(only_one(admin.asking(other.id), "other", fingerprint_text(lost.public)), None)
            with pytest.raises(Refused, match="already"):
                admin.may_let_in(only_one(admin.asking(other.id), "other", ""))
            # Ben's machine brings its person's signature along; who holds another person's key could not give it.
            await let_in(one, ben)
            assert {c.owner for c in one.replica.members_now.certificates.values() if c.lineage == ben.id} == {
                ben.replica.me.owner
            }
            await until(lambda: rotating(other, clock).certificate_of(lost))
            await rotating(other, clock).take_over(lost)
            await until(lambda: other.id in one.replica.members_now.retired)
            possible_ms = admin.possible_ms(node_id(lost.public))
            assert possible_ms is not None
            assert abs(possible_ms - clock().wall_ms - DAY_MS) < 60_000
            assert admin.possible_ms(ben.id) is None
            clock.shift_ms += DAY_MS
            assert admin.possible_ms(node_id(lost.public)) is None


async def test_old_requests_are_hidden_and_an_expelled_machine_cannot_be_approved(tmp_path: Path):
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        goods = await one.invited("other")
        admin = rotating(one, clock)
        async with open_machine(tmp_path / "other", goods, clock=clock) as other:
            await until(lambda: one.linked(other))
            await rotating(other, clock).ask()
            await until(lambda: admin.asking(other.id))
            (asked,) = admin.asking(other.id)
            clock.shift_ms += ASKED_MS_MAX + 1000
            assert admin.asking(other.id) == []
            await rotating(other, clock).ask()
            await until(lambda: admin.asking(other.id))
            await one.replica.publish(EXPULSION, other.id, encode(Expulsion(other.id, ())))
            with pytest.raises(Refused, match="no longer a member"):
                admin.may_let_in(asked)


async def test_an_ended_certificate_is_no_hindrance_and_the_new_one_lives_a_whole_life(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The request is a control record, the only category that an expired certificate allows."""
    clock = Clock()
    monkeypatch.setattr("node.machines.handshake.read_clock", clock)
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        goods = await one.invited("other")
        # Before they are linked: a machine that has seen its peer's clock does not believe a jump of its own.
        clock.shift_ms += (LIFE_S + 60 * 86_400) * 1000
        async with open_machine(tmp_path / "other", goods, clock=clock) as other:
            await until(lambda: one.linked(other) and other.linked(one))
            assert other.replica.me.state == "expired"
            new = await let_in(one, other)
            certified = rotating(other, clock).certificate_of(new)
            assert certified is not None
            assert certified.not_after_s is not None
            assert certified.not_after_s - clock().wall_ms // 1000 > LIFE_S - 60
            await rotating(other, clock).take_over(new)
        async with open_machine(tmp_path / "other", clock=clock) as other:
            assert other.replica.me.state == "live"
            await until(lambda: one.linked(other) and other.linked(one))


async def test_a_clock_that_was_in_another_century_is_left_behind_with_the_old_key(tmp_path: Path):
    """All machines hold its records back, but not the request and the rotation, and the new key starts
    afresh.
    """
    clock = Clock()
    async with open_machine(tmp_path / "one", founder()) as one:
        goods = await one.invited("other")
        async with open_machine(tmp_path / "other", goods, clock=clock) as other:
            await until(lambda: one.linked(other) and other.linked(one))
            other.replica.raise_newest((clock().wall_ms + 75 * 365 * DAY_MS) << 16)
            await other.replica.publish(LESSON, b"far", other.sealer.seal(b"held"))
            assert other.replica.clock_ahead_ms > DAY_MS
            for _ in range(2):  # The repeat is not stored, so it reserves versions of that century.
                await other.replica.publish(SESSION, b"s", other.sealer.seal(b"session"))
            await rotating(other).take_over(await let_in(one, other))
            await until(lambda: other.id in one.replica.members_now.retired)
        async with open_machine(tmp_path / "other") as other:
            assert other.replica.clock_ahead_ms < 1000
            await until(lambda: one.linked(other) and other.linked(one))
            await other.replica.publish(LESSON, b"near", other.sealer.seal(b"taken"))
            await until(lambda: [entry.key for entry in one.replica.entries(LESSON)] == [b"near"])


async def test_records_a_clone_signed_after_the_rotation_are_deleted(tmp_path: Path):
    async with open_two(tmp_path) as (one, other):
        await other.replica.publish(LESSON, b"mine", other.sealer.seal(b"lesson"))
        new = await let_in(one, other)
        late = other.replica.sign(LESSON, b"late", other.sealer.seal(b"a copy's"))
        other.replica.newest -= 1  # The copy signs on its own; the machine knows nothing of it.
        await rotating(other).take_over(new)
        await until(lambda: other.id in one.replica.members_now.retired)
        ended = one.replica.members_now.ended()
        far = store.records_of(one.database.reader, ROTATION, one.replica.now_ms())[0][0]
        assert far.version > ended[other.id] >= late.version
        behind = other.replica.sign(LESSON, b"behind", other.sealer.seal(b"a copy's"))
        await one.database.write(lambda connection: store.put_records(connection, [behind], 0))
        await one.database.write(lambda connection: store.drop_later(connection, ended))
        assert store.register(one.database.reader, other.id, LESSON, b"behind") is None
        taken = await one.replica.take_untrusted([behind.wire], other.id)
        assert [refusal.record for refusal in taken.refused] == [behind]
        assert store.register(one.database.reader, other.id, ROTATION, far.key), "what ends a key stays"


def test_a_half_written_next_key_is_none_and_a_whole_one_is_kept(tmp_path: Path):
    home = tmp_path / "home"
    (home / "identity").mkdir(parents=True)
    (home / "identity" / "next.part").write_bytes(b"half")
    assert not has_next_key(home)
    new = make_next_key(home, secrets.token_bytes)
    assert has_next_key(home)
    assert make_next_key(home, secrets.token_bytes).public == new.public
    assert (home / "identity" / "next.key").stat().st_mode & 0o777 == 0o600


async def test_every_start_finishes_a_rotation_only_if_the_database_states_it(tmp_path: Path):
    async with open_machine(tmp_path / "one", founder()) as one:
        old = one.id
        new = make_next_key(one.folder, secrets.token_bytes)
        finish_rotation(one.folder, one.database)
        assert (read_identity(one.folder, one.database).node_id, has_next_key(one.folder)) == (old, True)
        one_rotating = rotating(one)
        await one_rotating.ask()
        await one_rotating.let_in(
            only_one(one_rotating.asking(old), "one", ""), read_key(one.folder / "identity" / "root.key")
        )
        await one_rotating.take_over(new)
        for _ in range(2):
            finish_rotation(one.folder, one.database)
            assert (read_identity(one.folder, one.database).node_id, has_next_key(one.folder)) == (
                node_id(new.public),
                False,
            )
        assert base32(old) != base32(node_id(new.public))


async def test_a_rotation_keeps_a_bounded_number_of_certificates(tmp_path: Path, monkeypatch):
    async with open_machine(tmp_path / "one", founder()) as one:
        await one.invited("other")
        assert len(rotating(one).kept()) == 1
        monkeypatch.setattr("mesh.replica.rotate_key.KEEP_MAX", 0)
        with pytest.raises(Refused, match="can keep at most 0"):
            rotating(one).kept()


async def test_a_certificate_signed_with_another_root_key_is_no_approval(tmp_path: Path):
    async with open_machine(tmp_path / "one", founder()) as one:
        rotation = rotating(one)
        new = await rotation.ask()
        with pytest.raises(Refused, match="its own database refused"):
            await rotation.let_in(only_one(rotation.asking(one.id), "one", ""), SigningKey(bytes(32)))
        assert rotation.certificate_of(new) is None
