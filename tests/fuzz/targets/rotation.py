"""The targets of a machine's next key: what both keys sign, and what another machine is asked to keep of it."""

from __future__ import annotations

from functools import cache

import trio

from mesh.base.codec import encode
from mesh.base.crypto import SigningKey
from mesh.base.names import node_id
from mesh.records.certificates import sign_owner
from mesh.records.kinds import CERTIFICATE, SUCCESSION
from mesh.records.record import make
from mesh.records.rotation import ask, asked_by, end, ended_by, successor
from mesh.records.sealing import AddressedSealer, FleetSealer
from mesh.replica.keystore import Identity
from mesh.replica.promotion import PROMOTION_MESSAGES, OwnerKey, OwnerKeyReceiver
from mesh.replica.replica import Replica
from mesh.replica.rotate_key import ROTATION_MESSAGES, Acknowledged, KeyRotation, Successor
from tests.fuzz.fixed import MEMBERS, MESH, MINI, folder, opened
from tests.fuzz.target import Target
from tests.support.fakes.meshes import NOW, NOW_S, Drawn, Machine

NEXT = SigningKey(Drawn("next")(32))
SIGNED = sign_owner(MESH.ana, MESH.mesh, MINI.node, NEXT.public)
ASKED = encode(ask(MINI.key, NEXT, MESH.mesh, SIGNED))
ENDED = encode(end(MINI.key, NEXT, MESH.mesh, until=9, keep=(bytes(32),)))
WIRE = successor(
    MEMBERS.certificates[MINI.node], NEXT.public, SIGNED, MESH.founder.key, MESH.mesh, serial=bytes(8), now_s=NOW_S
)
ASKS = make(MINI.key, MESH.mesh, SUCCESSION, node_id(NEXT.public), NOW.wall_ms << 16, ASKED)
LET_IN = make(MESH.founder.key, MESH.mesh, CERTIFICATE, node_id(NEXT.public), NOW.wall_ms << 16, WIRE)


def take_asked(data: bytes) -> None:
    """Whatever it is, nobody asks with a key that did not sign it."""
    said = asked_by.__wrapped__(MINI.node, data, MESH.mesh)
    assert said is None or (said.old_key, said.new_key) == (MINI.key.public, NEXT.public)


def take_ended(data: bytes) -> None:
    """Whatever it is, no key ends but by both, and by what both signed."""
    said = ended_by.__wrapped__(MINI.node, data, MESH.mesh)
    assert said is None or (said.new_key, said.until, said.keep) == (NEXT.public, 9, (bytes(32),))


@cache
def rotating() -> KeyRotation:
    identity, database, replica = opened("rotation", MESH.founder)
    return KeyRotation(folder("rotation"), database, identity, replica, lambda: NOW, Drawn("r"))


def take_successor(data: bytes) -> None:
    """Whatever a member asks, only the key that was let in to follow its own is acknowledged."""
    answer = trio.run(rotating().acknowledge_untrusted, data, MINI.node)
    assert answer in (None, Acknowledged(node_id(NEXT.public)))
    replica = rotating()._replica
    assert len(replica.members_now.certificates) <= len(MEMBERS.certificates) + 1
    while replica.pushed.statistics().current_buffer_used:
        replica.pushed.receive_nowait()


def sealer(machine: Machine, replica: Replica) -> AddressedSealer:
    fleet = FleetSealer(machine.node, {0: bytes(32)}, lambda node: True, entropy=Drawn("s"))
    return AddressedSealer(fleet, machine.key, machine.node, replica.member, entropy=Drawn("a"))


@cache
def receiver() -> tuple[OwnerKeyReceiver, Identity]:
    identity, database, replica = opened("promotion", MINI)
    (folder("promotion") / "identity").mkdir()
    return OwnerKeyReceiver(folder("promotion"), database, identity, replica, sealer(MINI, replica)), identity


def take_owner_key(data: bytes) -> None:
    """Whatever the founder sends, only the key of this machine's owner is stored."""
    found, identity = receiver()
    try:
        trio.run(found.store_untrusted, data, MESH.founder.node)
    finally:
        assert identity.owner is None or identity.owner.public == MESH.ana.public


def owner_key() -> bytes:
    return PROMOTION_MESSAGES.encode(
        OwnerKey(sealer(MESH.founder, opened("promoter", MESH.founder)[2]).seal(MESH.ana.seed, MINI.node))
    )


ROTATION = {
    "mesh.replica.promotion.OwnerKeyReceiver.store_untrusted": Target(take_owner_key, (owner_key(),), rounds=40),
    "mesh.records.rotation.asked_by": Target(take_asked, (ASKED,)),
    "mesh.records.rotation.ended_by": Target(take_ended, (ENDED,)),
    "mesh.replica.rotate_key.KeyRotation.acknowledge_untrusted": Target(
        take_successor, (ROTATION_MESSAGES.encode(Successor(ASKS.wire, LET_IN.wire)),), rounds=40
    ),
}
