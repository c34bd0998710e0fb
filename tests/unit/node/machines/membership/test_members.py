"""Removing a machine, leaving, renewing a certificate, and replacing a key."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.base.clock import parse_rfc3339_ms, read_clock
from mesh.base.errors import Refused, Unreachable
from mesh.base.names import base32, fingerprint_text
from mesh.records.kinds import CERTIFICATE, Role
from mesh.replica.rotate_key import KeyRotation
from node.machines.membership import key_rotation, members
from node.machines.membership.change_mesh import MeshMove
from node.machines.membership.key_rotation import KeyRotationHandlers
from node.machines.membership.members import MemberHandlers
from node.machines.membership.promote import PromoteHandlers
from node.machines.mesh import MESH, _forwards_for
from node.machines.offline_root import learn_untrusted
from node.tasks.feature import TASKS
from tests.support.fakes.bare_node import ADMIN, DAY_MS, Fleet, call
from tests.support.fakes.bare_node import fleet as fleet
from tests.support.fakes.desk import refused
from tests.support.fakes.meshes import Machine
from tests.support.fakes.overlays import founder
from tests.unit.mesh.records import test_rotation


class Lessons:
    """Notes which machines were members when their lessons were saved."""

    def __init__(self, node: Any) -> None:
        self._node = node
        self.saved: set[str] = set()

    async def save(self) -> None:
        self.saved |= names_in(self._node)

    async def give_up(self, machines: object) -> None:
        pass

    def only_from(self, machines: object) -> list[Any]:
        return []


def names_in(node: Any) -> set[str]:
    return {member.name for member in node.replica.members() if member.is_in}


def handlers_of(node: Any) -> MemberHandlers:
    node.moves = []
    node.parts[TASKS.name] = SimpleNamespace(listed=list)
    node.parts[MESH.name] = SimpleNamespace(issuer=SimpleNamespace(open=list), reopen=trio.Event())
    move = MeshMove(node.identity, node.replica, node.keyring, node.overlay, lambda new, _: node.moves.append(new))
    return MemberHandlers(node, node.replica, node.database, Lessons(node), move)


async def test_only_an_admin_removes_and_renews_and_not_an_admins_certificate(fleet: Fleet) -> None:
    me, _, _ = fleet.machine("me"), fleet.machine("mini"), fleet.machine("admin", roles=ADMIN)
    member = handlers_of(fleet.open(me))
    for operation in (member.remove_plan, member.renew):
        with pytest.raises(Refused, match="only an admin machine can"):
            await operation(call(node="mini"))
    with refused("root"):
        await handlers_of(fleet.open()).renew(call(node="admin"))


async def test_a_removal_saves_the_lessons_first_and_replaces_the_group_keys(fleet: Fleet) -> None:
    fleet.machine("mini")
    handlers = handlers_of(node := fleet.open())
    await handlers.remove(call(node="mini"))
    assert (handlers.lessons.saved, names_in(node)) == ({"mini"}, set())
    assert node.keyring.ring()[0].key != bytes(32)
    assert len(node.keyring.fleet) == 2


@pytest.mark.parametrize(
    ("known_for_ms", "keep", "staying"),
    [(0, [], set()), (2 * DAY_MS, [], {"one", "two"}), (2 * DAY_MS, ["none"], set()), (0, ["one"], {"one"})],
)
async def test_the_machines_that_a_removed_admin_let_in_stay_only_if_they_are_old_or_named(
    fleet: Fleet, known_for_ms: int, keep: list[str], staying: set[str]
) -> None:
    stolen = fleet.machine("stolen", roles=ADMIN)
    for name in ("one", "two"):
        fleet.machine(name, issuer=stolen.key)
    node = fleet.open(known_for_ms=known_for_ms)
    await handlers_of(node).remove(call(node="stolen", keep=keep))
    assert names_in(node) == staying


async def test_a_machine_with_two_certificates_is_named_when_both_of_their_admins_go(fleet: Fleet) -> None:
    first, second = (fleet.machine(name, roles=ADMIN) for name in ("first", "second"))
    mini = fleet.machine("mini", issuer=first.key)
    again = fleet.certificate(mini.key, fleet.ana, issuer=second.key, not_before_s=fleet.now_s + 1)
    fleet.records.append(fleet.sign(second, CERTIFICATE, mini.node, again))
    handlers = handlers_of(fleet.open())
    for going, named in (([], []), ([base32(first.node)], ["mini"])):
        plan: Any = await handlers.remove_plan(call(node="second", going=going))
        assert [issued["name"] for issued in plan["issued"]] == named


@pytest.mark.parametrize("doubt", ["tasks", "last admin", "root key"])
async def test_leaving_with_unfinished_work_or_the_only_keys_needs_a_yes(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, doubt: str
) -> None:
    fleet.machine("mini", **({} if doubt == "last admin" else {"roles": ADMIN}))
    handlers = handlers_of(node := fleet.open())
    monkeypatch.setattr(members, "busy", lambda _: lambda: int(doubt == "tasks"))
    if doubt == "root key":
        (node.home.identity_dir / "root.key").touch()
    with refused("needs_yes"):
        await handlers.leave(call())
    assert node.moves == []
    await handlers.leave(call(yes=True))
    assert len(node.moves) == 1


async def test_a_copy_that_leaves_does_not_end_the_membership_of_the_original(fleet: Fleet) -> None:
    fleet.machine("mini")
    handlers = handlers_of(node := fleet.open())
    node.overlay.duplicates.known = lambda: {fleet.founder.node}
    await handlers.change_mesh.move(founder())
    assert (node.moves[0].former, node.replica.me.is_in) == ((), True)


def rotation_of(fleet: Fleet, tasks: list[int]) -> tuple[Any, KeyRotationHandlers]:
    """Open the founder with its root key; ``tasks`` has the number of unfinished tasks at each look."""
    node = fleet.open()
    node.identity.owner = fleet.ana
    (node.home.identity_dir / "root.key").write_bytes(fleet.root.seed)
    (node.home.identity_dir / "node.key").write_bytes(fleet.founder.key.seed)
    for key in node.home.identity_dir.iterdir():
        key.chmod(0o600)
    folder = Path(node.home.data_dir)
    rotation = KeyRotation(folder, node.database, node.identity, node.replica, read_clock, os.urandom)
    return node, KeyRotationHandlers(folder, node.replica, node.overlay, rotation, lambda: tasks.pop(0), lambda: None)


@pytest.mark.parametrize("tasks", [[1, 0], [0, 1]], ids=["before", "meanwhile"])
async def test_a_key_on_which_a_task_depends_is_not_replaced(fleet: Fleet, tasks: list[int]) -> None:
    node, handlers = rotation_of(fleet, [*tasks])
    with refused("busy"):
        await handlers.rotate(call())
    assert fleet.founder.node not in node.replica.members_now.retired


async def test_a_key_stays_until_another_machine_knows_the_new_one(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(key_rotation, "ACKNOWLEDGE_S", 0)
    fleet.machine("mini")
    node, handlers = rotation_of(fleet, [0, 0])
    with pytest.raises(Unreachable, match="old key stays valid"):
        await handlers.rotate(call())
    assert fleet.founder.node not in node.replica.members_now.retired


async def test_only_an_admin_approves_a_new_key(fleet: Fleet) -> None:
    mini, _ = fleet.machine("mini"), fleet.machine("box")
    node = fleet.open(mini)
    folder = Path(node.home.data_dir)
    rotation = KeyRotation(folder, node.database, node.identity, node.replica, read_clock, os.urandom)
    handlers = KeyRotationHandlers(folder, node.replica, node.overlay, rotation, int, lambda: None)
    with refused("role"):
        await handlers.approve(call(node="box"))


async def test_a_machine_that_has_left_is_not_promoted(fleet: Fleet) -> None:
    mini = fleet.machine("mini")
    node = fleet.open()
    (node.home.identity_dir / "root.key").touch()
    handlers = PromoteHandlers(Path(node.home.data_dir), node.database, node.identity, node.replica, None, None)
    member = node.replica.member(mini.node)
    assert handlers._plan(member)["fingerprint"] == fingerprint_text(mini.key.public)
    with refused("not_a_member"):
        handlers._plan(replace(member, left=True))


async def test_a_new_group_key_follows_when_another_persons_admin_removes_an_own_machine(fleet: Fleet) -> None:
    mini, bens = fleet.machine("mini"), fleet.machine("bens", owner=fleet.ben, roles=ADMIN)
    fleet.expel(bens.key, mini.node)
    handlers = handlers_of(node := fleet.open())
    node.identity.owner = fleet.ana

    async def stop() -> None:
        scope.cancel()
        await trio.sleep_forever()

    node.replica.changes = lambda _: SimpleNamespace(receive=stop)
    with trio.CancelScope() as scope:
        await handlers.run_fleet_epochs()
    assert len(node.keyring.fleet) == 2


async def test_joins_are_forwarded_only_for_members_and_only_by_a_relay(fleet: Fleet) -> None:
    mini, gone, worker = fleet.machine("mini"), fleet.machine("gone"), fleet.machine("worker", roles=Role.WORKER)
    fleet.expel(fleet.founder.key, gone.node)
    relay, other = fleet.open(mini), fleet.open(worker)
    on = SimpleNamespace(relays=lambda: True)
    assert [_forwards_for(relay.replica, on, one.node) for one in (fleet.founder, gone)] == [True, False]
    assert not _forwards_for(other.replica, on, fleet.founder.node)


async def test_a_handshake_brings_only_the_root_keys_expulsions(fleet: Fleet) -> None:
    stolen, mini, lost = fleet.machine("stolen", roles=ADMIN), fleet.machine("mini"), fleet.machine("lost")
    node = fleet.open()
    wires = [fleet.expel(stolen.key, mini.node).wire, fleet.expel(fleet.root, lost.node).wire]
    learn_untrusted(wires, node.identity, node.database, node.replica)
    assert names_in(node) == {"stolen", "mini"}


async def test_an_admin_that_was_removed_is_told_that_it_removed_nobody(fleet: Fleet) -> None:
    stolen, _ = fleet.machine("stolen", roles=ADMIN), fleet.machine("mini")
    fleet.expel(fleet.root, stolen.node)
    handlers = handlers_of(node := fleet.open(stolen))
    with refused("expelled"):
        await handlers.remove(call(node="mini"))
    assert "mini" in names_in(node)


@pytest.mark.parametrize(("keep", "reason"), [(["studio", "one"], "keep"), ([], "limit")])
async def test_a_removal_keeps_only_so_many_and_only_of_those_that_the_removed_admin_let_in(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, keep: list[str], reason: str
) -> None:
    monkeypatch.setattr(members, "KEEP_MAX", 2)
    me, stolen = (fleet.machine(name, roles=ADMIN) for name in ("me", "stolen"))
    for name in ("one", "two", "three"):
        fleet.machine(name, issuer=stolen.key)
    node = fleet.open(me, known_for_ms=2 * DAY_MS)
    with refused(reason):
        await handlers_of(node).remove(call(node="stolen", keep=keep))
    assert "stolen" in names_in(node)


def rotated(fleet: Fleet, old: Machine, steps: int = 3) -> Machine:
    """Add the first records of a change of keys; returns the machine with its new key."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(test_rotation, "NOW_S", fleet.now_s)
        turn = test_rotation.Turn(fleet, old)
    fleet.records += turn.records[:steps]
    return turn.machine(old)


async def test_a_machine_does_not_remove_itself_by_an_earlier_key(fleet: Fleet) -> None:
    node = fleet.open(rotated(fleet, fleet.founder, 2))
    with refused("self"):
        await handlers_of(node).remove(call(node=fingerprint_text(fleet.founder.key.public)))
    assert node.replica.me.is_in


@pytest.mark.parametrize("reason", ["expelled", "contested", "too_soon"])
async def test_a_key_that_is_removed_contested_or_new_is_not_replaced(fleet: Fleet, reason: str) -> None:
    me = mini = fleet.machine("mini")
    if reason == "expelled":
        fleet.expel(fleet.founder.key, mini.node)
    elif reason == "contested":
        me, _ = (rotated(fleet, mini, 2) for _ in range(2))
    else:
        me = rotated(fleet, mini)
    node = fleet.open(me)
    folder = Path(node.home.data_dir)
    rotation = KeyRotation(folder, node.database, node.identity, node.replica, read_clock, os.urandom)
    handlers = KeyRotationHandlers(folder, node.replica, node.overlay, rotation, int, lambda: None)
    with refused(reason):
        await handlers.rotate(call(timeout_s=1))
    assert not key_rotation.has_next_key(folder)


async def test_an_admins_new_key_waits_for_the_root_key(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_rotation, "WAIT_S", 0)
    node, handlers = rotation_of(fleet, [0])
    (node.home.identity_dir / "root.key").unlink()
    with pytest.raises(Refused, match="old key stays valid") as caught:
        await handlers.rotate(call())
    assert "root sign rotation" in caught.value.hint
    assert fleet.founder.node not in node.replica.members_now.retired


async def test_a_renewal_gives_a_member_a_new_certificate(fleet: Fleet) -> None:
    fleet.machine("mini")
    node = fleet.open()
    before = {one.name: one.serial for one in node.replica.members_now.certificates.values()}
    renewed = await handlers_of(node).renew(call(node="mini"))
    assert renewed["name"] == "mini"
    assert parse_rfc3339_ms(renewed["expires_at"]) > read_clock().wall_ms + 80 * DAY_MS
    after = {one.name: one.serial for one in node.replica.members_now.certificates.values()}
    assert [name for name in before if before[name] != after[name]] == ["mini"]


@pytest.mark.parametrize(
    ("current", "again"),
    [("h", "h"), ("ag", "g"), ("ab", ""), ("defgh", "")],
    ids=["the oldest", "one of two", "only new ones", "too many to keep"],
)
async def test_an_old_certificate_of_a_member_is_published_again_before_ended_ones_push_it_out(
    monkeypatch: pytest.MonkeyPatch, current: str, again: str
) -> None:
    async def publish(kind: int, key: str, body: str) -> None:
        published.append(body)

    published: list[str] = []
    newest_first = [(SimpleNamespace(key=name, body=name), 0) for name in "abcdefgh"]
    monkeypatch.setattr(members, "rule_of", lambda _: SimpleNamespace(quota=len(newest_first)))
    monkeypatch.setattr(members.store, "records_of", lambda *_: newest_first)
    replica = SimpleNamespace(
        members_now=SimpleNamespace(certificates=newest_first), me=SimpleNamespace(node=b""), publish=publish
    )
    admin = SimpleNamespace(
        replica=replica, database=SimpleNamespace(reader=None), _current_certificates=lambda: set(current)
    )
    await MemberHandlers._keep_certificates(admin)
    assert published == list(again)
