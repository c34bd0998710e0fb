"""Moving to another mesh: the members of the old one learn that this machine left, also those that were offline."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from mesh.records.certificates import mesh_id
from mesh.replica import former_meshes
from mesh.replica.former_meshes import FORMER_MAX, FORMER_MS
from mesh.replica.join_credentials import JoinCredentials, decide_move, finish_move
from node.machines.membership.change_mesh import MeshMove
from tests.support.fakes.overlays import Machine, founder, open_machine, open_two, until


async def move(machine: Machine, goods: JoinCredentials) -> int:
    """Move to another mesh; it is used at the next start."""
    return await MeshMove(
        machine.identity, machine.replica, machine.keyring, machine.overlay, partial(decide_move, machine.folder)
    ).move(goods)


def port_of(machine: Machine) -> int:
    return int(machine.address.rpartition(":")[2])


def state(here: Machine, there: Machine) -> str:
    member = here.replica.member(there.id)
    return "" if member is None else member.state


async def test_linked_members_are_notified_at_once(tmp_path: Path) -> None:
    async with open_two(tmp_path) as (one, other):
        assert await move(other, founder()) == 1
        assert state(one, other) == "gone"


async def test_a_member_that_was_offline_learns_it_at_its_next_contact(tmp_path: Path) -> None:
    async with open_two(tmp_path) as (one, other):
        port = port_of(other)
        await until(lambda: one.replica.members()[0].addresses)
    async with open_machine(tmp_path / "other", port=port) as other:
        assert await move(other, founder()) == 0
    finish_move(tmp_path / "other")
    async with open_machine(tmp_path / "other", port=port), open_machine(tmp_path / "one") as one:
        await until(lambda: state(one, other) == "gone")


async def test_a_machine_that_joins_again_hands_its_leaving_over(tmp_path: Path) -> None:
    async with open_two(tmp_path) as (_, other):
        pass
    async with open_machine(tmp_path / "other") as other:
        assert await move(other, founder("elsewhere")) == 0
    finish_move(tmp_path / "other")
    async with open_machine(tmp_path / "other") as moved, open_machine(tmp_path / "one") as one:
        assert state(one, other) == "stale"
        port = port_of(one)
        assert await move(moved, await one.invited("other")) == 0
        assert len(former_meshes.load(moved.database.reader, 0)) == 1, "nobody else was in the mesh that it left now"
    finish_move(tmp_path / "other")
    async with open_machine(tmp_path / "one", port=port) as one, open_machine(tmp_path / "other") as again:
        await until(lambda: one.linked(again) and state(one, other) == "gone")
        assert state(one, again) == "live"


async def test_former_meshes_are_forgotten_after_their_time_and_beyond_their_number(tmp_path: Path) -> None:
    goods = founder()
    async with open_two(tmp_path) as (_, other):
        await move(other, goods)
    finish_move(tmp_path / "other")
    async with open_machine(tmp_path / "other") as moved:
        reader, now_ms = moved.database.reader, moved.replica.now_ms()
        (former,) = former_meshes.load(reader, now_ms)
        assert former.mesh != mesh_id(goods.genesis)
        assert former_meshes.load(reader, now_ms + FORMER_MS) == ()
        await moved.database.write(lambda connection: former_meshes.put(connection, (former,) * (FORMER_MAX + 1)))
        assert len(former_meshes.load(reader, now_ms)) == FORMER_MAX
