"""Contract of the sealer, for the node's real one and the tests' fake; the largest unit fits into a record."""

from __future__ import annotations

import os

import pytest

from hive.unit import UNIT_BYTES_MAX
from mesh.base.names import NodeId
from mesh.base.ports import Sealer
from mesh.records.kinds import KINDS, LESSON
from mesh.records.sealing import FleetSealer
from tests.support.fakes.records import FakeMesh

A, B, STRANGER = NodeId(b"a" * 16), NodeId(b"b" * 16), NodeId(b"s" * 16)


def fleet_sealers() -> tuple[Sealer, Sealer, Sealer, NodeId]:
    keys = {0: b"k" * 32}
    one, other = (FleetSealer(me, keys, lambda node: node in (A, B), entropy=os.urandom) for me in (A, B))
    return one, other, FleetSealer(STRANGER, {0: b"x" * 32}, lambda node: True, entropy=os.urandom), A


def fake_sealers() -> tuple[Sealer, Sealer, Sealer, NodeId]:
    mesh = FakeMesh()
    one, other, stranger = mesh.node("a", "me"), mesh.node("b", "me"), mesh.node("s", "stranger")
    return one.sealer, other.sealer, stranger.sealer, one.node


@pytest.mark.parametrize("make", [fleet_sealers, fake_sealers])
def test_only_machines_of_the_same_owner_can_decrypt(make: object) -> None:
    """Another owner cannot decrypt the body."""
    one, other, stranger, author = make()  # type: ignore[operator]
    body = one.seal(b"canary")
    assert b"canary" not in body
    assert one.unseal(body, author) == other.unseal(body, author) == b"canary"
    assert stranger.unseal(body, author) is None
    assert other.unseal(body, B if author == A else STRANGER) is None
    assert other.unseal(b"", author) is other.unseal(b"\xff" * 99, author) is None


@pytest.mark.parametrize("make", [fleet_sealers, fake_sealers])
def test_the_largest_unit_fits_a_record(make: object) -> None:
    one = make()[0]  # type: ignore[operator]
    assert len(one.seal(bytes(UNIT_BYTES_MAX))) <= KINDS[LESSON].body_bytes_max
