"""Whose new key an admin certifies, and whose certificate a promoted machine issues anew."""

from __future__ import annotations

import pytest

from mesh.base.codec import encode
from mesh.base.errors import Refused
from mesh.base.names import node_id
from mesh.records import rotation
from mesh.records.invite import InviteBody
from mesh.records.kinds import ROTATION, SUCCESSION, Role
from mesh.replica import store
from mesh.replica.keystore import Identity
from mesh.replica.promotion import CERTIFY_MS, PROMOTED, members_to_certify
from mesh.replica.rotate_key import ROTATION_MESSAGES, KeyRotation, Successor, only_one
from tests.support.fakes.meshes import NOW, NOW_S, Drawn


def rotation_of(node) -> KeyRotation:
    identity = Identity(node.machine.key, node.machine.owner, node.mesh.genesis, node.mesh.mesh)
    return KeyRotation(node.folder, node.database, identity, node.replica, lambda: node.now, Drawn(0))


def ask(mesh, machine, key=None):
    """Let a machine ask for a new key; returns the record."""
    key = key or mesh.signing_key()
    body = encode(rotation.ask(machine.key, key, mesh.mesh, None))
    mesh.records.append(mesh.sign(machine, SUCCESSION, node_id(key.public), body))
    return mesh.records[-1]


def successor_of(mesh, machine):
    """Certify a new key that a machine has asked for."""
    new = mesh.machine(lineage=machine.node)
    ask(mesh, machine, new.key)
    return new


@pytest.mark.parametrize("reason", ["", "expelled", "contested", "too_soon", "expired", "root", "role", "no_owner_key"])
async def test_a_new_key_is_certified_only_if_nothing_speaks_against_it(cast, reason):
    mesh, machine = cast.mesh, cast.mini
    if reason == "expelled":
        mesh.expel(mesh.root, machine.node)
    elif reason == "contested":
        successor_of(mesh, machine)
    elif reason == "too_soon":
        machine = successor_of(mesh, cast.mini)
        ended = rotation.end(cast.mini.key, machine.key, mesh.mesh, until=mesh.version(), keep=())
        mesh.records.append(mesh.sign(cast.mini, ROTATION, machine.node, encode(ended)))
    elif reason == "expired":
        machine = mesh.machine(not_before_s=NOW_S - 3600, not_after_s=NOW_S - 1)
    elif reason == "root":
        machine = mesh.machine(roles=Role.ADMIN)
    elif reason == "no_owner_key":
        machine = cast.bens
    new = ask(mesh, machine).key
    node = cast.node(cast.viewer if reason == "role" else None)
    asked = node.replica.members_now.asking(machine.node)[0]
    if reason:
        with pytest.raises(Refused) as refused:
            await rotation_of(node).let_in(asked, None)
        assert refused.value.reason == reason
    else:
        await rotation_of(node).let_in(asked, None)
    assert (new in node.replica.members_now.certificates) == (not reason)


def test_of_two_requested_keys_none_is_chosen_without_its_fingerprint(cast):
    for _ in range(2):
        ask(cast.mesh, cast.mini)
    asking = cast.mesh.members().asking(cast.mini.node)
    with pytest.raises(Refused, match="2 new keys"):
        only_one(asking, "mini", "")
    with pytest.raises(Refused, match="no new key"):
        only_one(asking[:1], "mini", "0000")


async def test_a_new_key_is_acknowledged_only_to_the_machine_that_it_is_for(cast):
    keys = rotation_of(cast.node())
    new = successor_of(cast.mesh, cast.mini)
    request = ROTATION_MESSAGES.encode(Successor(cast.mesh.records[-1].wire, new.record.wire))
    assert await keys.acknowledge_untrusted(request, cast.bens.node) is None
    assert (await keys.acknowledge_untrusted(request, cast.mini.node)).node == new.node


async def test_an_admins_new_key_ends_its_invites_and_keeps_the_machines_that_it_let_in(cast):
    mesh, old = cast.mesh, cast.mesh.founder
    new = mesh.machine(roles=Role.ADMIN, lineage=old.node)
    node = cast.node()
    invite = InviteBody(1, mesh.mesh, old.key.public, bytes(16), bytes(16), 2, 1, NOW_S + 600, True, "ana", ())
    node.database.write_now(store.add_invite, invite)
    await rotation_of(node).take_over(new.key)
    assert store.invite(node.database.reader, invite.invite).uses_left == 0
    assert old.node in node.replica.members_now.retired
    assert node.replica.member(cast.mini.node).is_in


async def test_a_promoted_machine_certifies_only_the_lasting_members_of_that_moment(cast):
    mesh = cast.mesh
    promoted = mesh.machine(roles=Role.ADMIN | Role.MEMBER)
    mesh.machine("for an hour", not_after_s=NOW_S + 3600)
    mesh.expel(mesh.root, cast.viewer.node)
    node = cast.node(promoted)
    node.database.write_now(store.put_fact, PROMOTED, b"%d" % NOW.wall_ms)
    node.pass_s(1)
    await node.take(mesh.machine("let in by a thief").record)
    assert {one.name for one in members_to_certify(node.database, node.replica)} == {"mini", "bens"}
    node.jump_ms(CERTIFY_MS)
    assert members_to_certify(node.database, node.replica) == []
