"""An owner's key goes from an admin machine of that owner to another machine of it, and to nobody else."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from mesh.base.codec import Malformed
from mesh.base.crypto import SigningKey
from mesh.base.db import Database
from mesh.base.errors import PeerFault
from mesh.records.kinds import Role
from mesh.records.sealing import AddressedSealer, FleetSealer
from mesh.replica import store
from mesh.replica.keystore import Identity, read_key
from mesh.replica.promotion import PROMOTION_MESSAGES, OwnerKey, OwnerKeyReceiver, OwnerKeyStored
from mesh.replica.replica import Replica
from tests.support.fakes.meshes import NOW, Drawn, Machine, Mesh


class Home:
    """One machine's copy of the mesh, on disk."""

    def __init__(self, folder: Path, mesh: Mesh, machine: Machine) -> None:
        (folder / "identity").mkdir(parents=True)
        self.folder = folder
        self.identity = Identity(machine.key, None, mesh.genesis, mesh.mesh)
        self.database = Database(folder / "mesh.db", store.SCHEMA, durable=False)
        self.database.write_now(lambda connection: store.put_records(connection, mesh.records, NOW.wall_ms))
        self.replica = Replica(self.database, self.identity, lambda: NOW, tuple, lambda: "mini")
        fleet = FleetSealer(machine.node, {0: bytes(32)}, lambda node: True, entropy=Drawn("s"))
        self.sealer = AddressedSealer(fleet, machine.key, machine.node, self.replica.member, entropy=Drawn("a"))

    def take(self, request: bytes, sender: Machine) -> SigningKey | None:
        receiver = OwnerKeyReceiver(self.folder, self.database, self.identity, self.replica, self.sealer)
        trio.run(receiver.store_untrusted, request, sender.node)
        return self.identity.owner


@pytest.fixture
def homes(tmp_path: Path) -> Iterator[dict[str, Home]]:
    found: dict[str, Home] = {}
    yield found
    for home in found.values():
        home.database.close()


def test_the_key_is_stored_and_a_repetition_does_no_harm(tmp_path: Path, homes: dict[str, Home]) -> None:
    mesh = Mesh()
    mini = mesh.machine("mini")
    homes |= {"boss": Home(tmp_path / "boss", mesh, mesh.founder), "mini": Home(tmp_path / "mini", mesh, mini)}
    request = PROMOTION_MESSAGES.encode(OwnerKey(homes["boss"].sealer.seal(mesh.ana.seed, mini.node)))
    for _ in range(2):
        owner = homes["mini"].take(request, mesh.founder)
        assert owner is not None
        assert owner.public == mesh.ana.public == read_key(tmp_path / "mini" / "identity" / "owner.key").public


@pytest.mark.parametrize("attack", ["no admin", "another owner's admin", "another key", "read by another machine"])
def test_any_other_key_or_sender_is_refused(attack: str, tmp_path: Path, homes: dict[str, Home]) -> None:
    mesh = Mesh()
    mini, tower = mesh.machine("mini"), mesh.machine("tower")
    bens = mesh.machine("bens", owner=mesh.signing_key(), roles=Role.ADMIN | Role.MEMBER)
    sender = {"no admin": tower, "another owner's admin": bens}.get(attack, mesh.founder)
    homes |= {"sender": Home(tmp_path / "sender", mesh, sender), "mini": Home(tmp_path / "mini", mesh, mini)}
    key = mesh.signing_key() if attack == "another key" else mesh.ana
    reader = tower if attack == "read by another machine" else mini
    with pytest.raises(PeerFault):
        homes["mini"].take(
            PROMOTION_MESSAGES.encode(OwnerKey(homes["sender"].sealer.seal(key.seed, reader.node))), sender
        )
    assert homes["mini"].identity.owner is None
    assert not (tmp_path / "mini" / "identity" / "owner.key").exists()


def test_an_expelled_admin_hands_no_key_over(tmp_path: Path, homes: dict[str, Home]) -> None:
    mesh = Mesh()
    mini, stolen = mesh.machine("mini"), mesh.machine("stolen", roles=Role.ADMIN | Role.MEMBER)
    mesh.expel(mesh.root, stolen.node)
    homes |= {"stolen": Home(tmp_path / "stolen", mesh, stolen), "mini": Home(tmp_path / "mini", mesh, mini)}
    with pytest.raises(PeerFault):
        homes["mini"].take(PROMOTION_MESSAGES.encode(OwnerKey(homes["stolen"].sealer.seal(mesh.ana.seed))), stolen)
    assert homes["mini"].identity.owner is None


def test_another_message_is_no_request_to_store_a_key(tmp_path: Path, homes: dict[str, Home]) -> None:
    mesh = Mesh()
    homes["mini"] = Home(tmp_path, mesh, mesh.machine("mini"))
    with pytest.raises(Malformed, match="not a request to store"):
        homes["mini"].take(PROMOTION_MESSAGES.encode(OwnerKeyStored()), mesh.founder)
    assert homes["mini"].identity.owner is None
