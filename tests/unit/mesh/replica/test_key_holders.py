"""Which machine gets which network key and group key, and which keys a machine takes."""

from __future__ import annotations

import pytest

from mesh.base.codec import encode
from mesh.records.certificates import LIFE_S, EpochBody, LeavingBody
from mesh.records.kinds import EPOCH, FLEET_EPOCH, LEAVING, Role
from mesh.records.network_keys import network_key_commitment
from mesh.records.sealing import FleetSealer, stand_in_key
from mesh.replica.group_keys import GroupKeys, group_key_commitment
from tests.support.fakes.memory_overlay import GROUP_KEY, NETWORK_KEY, keyring_of
from tests.support.fakes.meshes import NOW, NOW_S, Drawn

BOTH = (network_key_commitment(NETWORK_KEY), group_key_commitment(GROUP_KEY))


def test_the_group_key_goes_to_the_owners_readers_and_no_key_to_a_machine_that_is_out(cast):
    mesh = cast.mesh
    worker, expelled, left = mesh.machine(roles=Role.WORKER), mesh.machine(), mesh.machine()
    expired = mesh.machine(not_before_s=NOW_S - LIFE_S, not_after_s=NOW_S - 1)
    mesh.expel(mesh.root, expelled.node)
    mesh.records.append(mesh.sign(left, LEAVING, b"", encode(LeavingBody(NOW_S))))
    keyring = keyring_of(cast.node())
    for reader in (cast.mini, cast.viewer):
        assert keyring.keys_for(BOTH, reader.node) == (NETWORK_KEY, GROUP_KEY)
    for other in (cast.bens, worker):
        assert keyring.keys_for(BOTH, other.node) == (NETWORK_KEY,)
    for out in (expelled, left, expired):
        assert keyring.keys_for(BOTH, out.node) == ()


@pytest.mark.parametrize(
    ("roles", "readable"),
    [(Role.MEMBER, [b"lesson", b"hold"]), (Role.WORKER, [None, b"hold"]), (Role.RELAY, [None, None])],
)
def test_the_key_that_a_machine_joins_with_opens_only_what_its_role_may_read(cast, roles, readable):
    author, keyring = cast.mesh.founder.node, keyring_of(cast.node())
    ours = FleetSealer(author, keyring.fleet, bool, entropy=Drawn(1))
    theirs = FleetSealer(cast.mini.node, {0: keyring.first_key_for(roles)}, bool, entropy=Drawn(2))
    assert [theirs.unseal(body, author) for body in (ours.seal(b"lesson"), ours.seal_for_workers(b"hold"))] == readable


async def test_only_keys_that_an_admin_or_a_remaining_own_machine_committed_to_are_stored(cast):
    mesh, expelled = cast.mesh, cast.mesh.machine()
    network, own, foreign, stolen, made_up = (mesh.drawn(32) for _ in range(5))
    for machine, kind, commitment in (
        (mesh.founder, EPOCH, network_key_commitment(network)),
        (cast.mini, FLEET_EPOCH, group_key_commitment(own)),
        (cast.bens, FLEET_EPOCH, group_key_commitment(foreign)),
        (expelled, FLEET_EPOCH, group_key_commitment(stolen)),
    ):
        mesh.records.append(mesh.sign(machine, kind, commitment[:16], encode(EpochBody(commitment))))
    mesh.expel(mesh.root, expelled.node)
    keyring = keyring_of(cast.node())
    assert not await keyring.take_untrusted([foreign, stolen, made_up])
    assert await keyring.take_untrusted([network, own])
    assert keyring.ring()[0].key == network
    assert list(keyring.fleet.values()) == [GROUP_KEY, own]


async def test_a_promoted_worker_takes_only_the_key_that_its_stand_in_came_from(cast):
    keyring = keyring_of(cast.node(cast.mini), stand_in_key(GROUP_KEY, is_worker=True))
    await keyring.take_untrusted([bytes(32)])
    assert not keyring.has_group_key()
    await keyring.take_untrusted([GROUP_KEY])
    assert keyring.fleet == {0: GROUP_KEY}


async def test_new_keys_are_used_at_once_and_after_a_restart(cast):
    node = cast.node()
    keyring = keyring_of(node)
    await keyring.publish_with_new_keys([], gate=True, fleet=True)
    node.restart()
    restarted = GroupKeys(node.database, node.replica, lambda: NOW, Drawn(0))
    assert restarted.ring()[0].key != NETWORK_KEY
    assert list(restarted.fleet.values())[-1] != GROUP_KEY
    assert restarted.fleet == keyring.fleet
