"""Network and group keys are sent to members over links, and stored only if a signed commitment names them."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
import trio
import trio.testing

from mesh.base.codec import encode
from mesh.link.messages import KEYS_MAX
from mesh.records.certificates import Expulsion
from mesh.records.kinds import EXPULSION, SESSION, WAITING, Role
from mesh.records.network_keys import FULL_MAX, network_key_commitment
from mesh.replica.group_keys import group_key_commitment, group_key_number
from tests.support.fakes.overlays import Clock, founder, open_machine, open_two, until


async def test_a_new_network_key_reaches_every_member_and_a_group_key_only_the_owners_machines(tmp_path: Path):
    """After an expulsion, the remaining members have the new keys; another person's machine only the
    network key.
    """
    async with open_two(tmp_path) as (one, mine):
        guest_goods = await one.invited("guest", for_person="ben")
        gone_goods = await one.invited("gone")
        async with (
            open_machine(tmp_path / "guest", guest_goods) as guest,
            open_machine(tmp_path / "gone", gone_goods) as gone,
        ):
            await until(lambda: one.linked(mine, guest, gone) and gone.linked(one, mine, guest))
            before = one.keyring.ring()[0].key
            body = encode(Expulsion(bytes(gone.id), ()))
            await one.keyring.publish_with_new_keys([(EXPULSION, bytes(gone.id), body)], gate=True, fleet=True)
            fresh, fleet = one.keyring.ring()[0].key, list(one.keyring.fleet.values())[-1]
            assert fresh != before
            await until(lambda: mine.keyring.ring()[0].key == guest.keyring.ring()[0].key == fresh)
            await until(lambda: list(mine.keyring.fleet.values())[-1] == fleet)
            assert fleet not in guest.keyring.fleet.values()
            await until(lambda: not gone.overlay.links)
            await until(lambda: gone.replica.me.state == "expelled")
            assert fresh not in [gate.key for gate in gone.keyring.ring()]
            assert one.keyring.keys_for([network_key_commitment(fresh)], gone.id) == ()
            sealed = one.sealer.seal(b"for mine")
            assert mine.sealer.unseal(sealed, one.id) == b"for mine"
            assert gone.sealer.unseal(sealed, one.id) is None


async def test_a_key_without_a_commitment_is_not_stored(tmp_path: Path):
    """A member cannot hand out a key it made up."""
    async with open_machine(tmp_path / "one", founder()) as one:
        before = one.keyring.ring(), dict(one.keyring.fleet)
        await one.keyring.take_untrusted([os.urandom(32), bytes(32)])
        assert (one.keyring.ring(), dict(one.keyring.fleet)) == before
        assert one.keyring.keys_for([os.urandom(32), b"short", network_key_commitment(before[0][0].key)], one.id) == (
            before[0][0].key,
        )


async def test_two_keys_gained_at_once_are_both_handed_on(tmp_path: Path):
    """Whoever hands keys on wakes once for both; what only the first one brought was then never offered."""
    async with open_machine(tmp_path / "one", founder()) as one:
        handed: list[tuple[bytes, ...]] = []

        async def hand_on() -> None:
            await one.keyring.gained.wait()
            handed.append(one.keyring.recent)

        keys = [os.urandom(32) for _ in range(KEYS_MAX + 2)]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(hand_on)
            await trio.testing.wait_all_tasks_blocked()
            one.keyring._note_gain(keys[:1], [])
            one.keyring._note_gain(keys[1:2], [])
        assert set(handed[0]) == {network_key_commitment(key) for key in keys[:2]}
        for key in keys:
            one.keyring._note_gain([key], [])
        assert one.keyring.recent == tuple(network_key_commitment(key) for key in reversed(keys[2:]))


async def test_a_new_group_key_wakes_the_readers_of_sessions_and_waiting_items(tmp_path: Path):
    """Their records may have arrived before the key, and nothing else tells roles, mail and notices that they can be
    read now.
    """
    async with open_machine(tmp_path / "one", founder()) as one:
        watchers = [one.replica.changes({kind}) for kind in (SESSION, WAITING)]
        one.keyring._note_gain([], [os.urandom(32)])
        assert [watcher.statistics().current_buffer_used for watcher in watchers] == [1, 1]


def test_the_number_of_a_group_key_is_never_that_of_the_first():
    assert all(1 <= group_key_number(group_key_commitment(os.urandom(32))) <= 65_535 for _ in range(200))


async def test_a_machine_that_missed_many_key_versions_reconnects_and_gets_the_newest_keys(tmp_path: Path):
    """Its key is older than the newest eight, so it gets control records first, then a full link."""
    async with open_two(tmp_path) as (one, other):
        one.overlay.incoming(range(64, 65))
        other.cut()
        one.cut_off = True
        await until(lambda: not one.overlay.links and not other.overlay.links)
        slept_with = other.keyring.ring()[0]
        for _ in range(FULL_MAX + 1):
            await one.keyring.publish_with_new_keys([], gate=True, fleet=True)
        assert [gate.whole for gate in one.keyring.ring()] == [True] * FULL_MAX + [False, False]
        assert not one.keyring.is_whole(slept_with.commitment)
        one.cut_off = other.cut_off = False
        await until(lambda: one.linked(other) and other.linked(one))
        await until(lambda: other.keyring.ring()[0].key == one.keyring.ring()[0].key)
        await until(lambda: list(other.keyring.fleet.values())[-1] == list(one.keyring.fleet.values())[-1])
        held = other.overlay.links[one.id]
        await until(lambda: not held.exchange.reduced)
        channel = await other.overlay.open_channel(one.id, 64, b"all of it is open")
        assert channel.peer == one.id


@pytest.mark.parametrize("hours", [23, 25, 60 * 24])
async def test_a_machine_that_missed_an_expulsion_gets_a_full_link_and_the_expelled_one_does_not(
    tmp_path: Path, hours: int
):
    """Sleepers of 23 h, 25 h and 60 d; the expelled machine connects all the time, with the old key."""
    clock = Clock()
    async with open_machine(tmp_path / "one", founder(), clock=clock) as one:
        goods, gone_goods = await one.invited("sleeper"), await one.invited("gone")
        async with (
            open_machine(tmp_path / "sleeper", goods, clock=clock) as sleeper,
            open_machine(tmp_path / "gone", gone_goods, clock=clock) as gone,
        ):
            await until(lambda: one.linked(sleeper, gone) and sleeper.linked(gone))
            # A link whose handshake was under way comes up behind the first cut.
            await until(lambda: sleeper.cut() or (not sleeper.overlay.links and sleeper.id not in one.overlay.links))
            word = (EXPULSION, bytes(gone.id), encode(Expulsion(bytes(gone.id), ())))
            await one.keyring.publish_with_new_keys([word], gate=True, fleet=True)
            await until(lambda: gone.replica.me.state == "expelled" and not gone.overlay.links)
            clock.shift_ms += hours * 3_600_000
            sleeper.cut_off = False
            await until(lambda: one.linked(sleeper) and sleeper.linked(one))
            await until(lambda: sleeper.keyring.ring()[0].key == one.keyring.ring()[0].key)
            await until(
                lambda: (
                    not sleeper.overlay.links[one.id].exchange.reduced
                    and not one.overlay.links[sleeper.id].exchange.reduced
                )
            )
            # It may have met the expelled one first, who told it nothing; once it is level it holds no link to it.
            await until(lambda: gone.id not in sleeper.overlay.links and gone.id not in one.overlay.links)
            member = sleeper.replica.member(gone.id)
            assert member is not None
            assert member.state == "expelled"


@pytest.mark.parametrize("role", [Role.RELAY, Role.WORKER, Role.VIEWER])
async def test_only_a_role_that_reads_gets_a_group_key_at_its_invite_or_later(tmp_path: Path, role: Role):
    async with (
        open_two(tmp_path) as (one, other),
        open_machine(tmp_path / "new", await one.invited("new", roles=role)) as new,
    ):
        await until(lambda: new.linked(one, other))
        first, reads = one.sealer.seal(b"first"), role == Role.VIEWER
        await one.keyring.publish_with_new_keys([], gate=True, fleet=True)
        await until(
            lambda: (
                new.keyring.ring()[0].key == one.keyring.ring()[0].key
                and len(other.keyring.fleet) == 2
                and len(new.keyring.fleet) == 1 + reads
            )
        )
        assert [new.sealer.unseal(body, one.id) is not None for body in (first, one.sealer.seal(b"later"))] == [
            reads,
            reads,
        ]
        every_name = [group_key_commitment(key) for key in (*one.keyring.fleet.values(), *new.keyring.fleet.values())]
        assert [bool(member.keyring.keys_for(every_name, new.id)) for member in (one, other)] == [reads, reads]
        assert (
            new.sealer.unseal(one.sealer.seal_for_workers(b"hold"), one.id) is None,
            other.keyring.joined_keyless(new.id),
        ) == (role == Role.RELAY, not reads)
