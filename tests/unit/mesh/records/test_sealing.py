"""Bodies only one person's machines can read."""

from __future__ import annotations

import os

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.codec import decode_untrusted
from mesh.base.crypto import SigningKey
from mesh.base.errors import PeerFault, Refused
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member
from mesh.records import kinds
from mesh.records.kinds import rule_of
from mesh.records.schemas import SEALED_PLAIN_BYTES_MAX, SealedBody
from mesh.records.sealing import AddressedSealer, FleetSealer

ME, MINE, BENS = (NodeId(bytes([n]) * 16) for n in range(3))
KEYS = {0: bytes(32), 1: b"\x01" * 32}


def sealer(me: NodeId = ME, keys: dict[int, bytes] | None = None) -> FleetSealer:
    return FleetSealer(me, KEYS if keys is None else keys, lambda node: node in (ME, MINE), entropy=os.urandom)


@given(st.binary(max_size=SEALED_PLAIN_BYTES_MAX))
def test_machines_of_the_same_owner_can_decrypt_the_body(plain: bytes):
    body = sealer().seal(plain)
    assert sealer(MINE).unseal(body, ME) == plain
    assert sealer().unseal(body, ME) == plain


def test_other_people_and_other_authors_read_nothing():
    """The canary is not in the bytes, and a body copied under another author does not open."""
    canary = b"rm -rf canary"
    body = sealer().seal(canary)
    assert canary not in body
    assert (
        FleetSealer(BENS, {0: os.urandom(32)}, lambda node: node == BENS, entropy=os.urandom).unseal(body, ME) is None
    )
    assert sealer(MINE).unseal(body, MINE) is None
    assert sealer(MINE).unseal(body, BENS) is None
    assert FleetSealer(MINE, {1: os.urandom(32)}, lambda node: True, entropy=os.urandom).unseal(body, ME) is None


def test_the_newest_key_encrypts_and_older_ones_still_decrypt():
    """An expulsion starts a new key version; older bodies stay readable with the old key."""
    old, new = sealer(keys={0: KEYS[0]}), sealer()
    assert decode_untrusted(SealedBody, new.seal(b"x"), bytes_max=200).epoch == 1
    assert new.unseal(old.seal(b"before"), ME) == b"before"
    assert old.unseal(new.seal(b"after"), ME) is None


def test_two_seals_of_one_plain_differ():
    assert sealer().seal(b"same") != sealer().seal(b"same")


@pytest.mark.parametrize("length", [SEALED_PLAIN_BYTES_MAX + 1, 100_000])
def test_too_much_is_refused_with_the_limit_named(length: int):
    """One item above the cap is refused where it is made."""
    with pytest.raises(Refused, match=str(SEALED_PLAIN_BYTES_MAX)) as caught:
        sealer().seal(bytes(length))
    assert caught.value.reason == "limit"


def test_the_largest_seal_fits_a_record():
    body = sealer().seal(bytes(SEALED_PLAIN_BYTES_MAX))
    for kind in (kinds.SESSION, kinds.WAITING, kinds.LESSON):
        assert len(body) <= rule_of(kind).body_bytes_max


def test_every_changed_byte_opens_nothing():
    body = sealer().seal(b"plain")
    for at in range(len(body)):
        assert sealer().unseal(body[:at] + bytes([body[at] ^ 1]) + body[at + 1 :], ME) is None


@given(st.binary(max_size=120))
def test_any_body_opens_to_nothing(body: bytes):
    assert sealer().unseal(body, ME) is None


def test_a_body_for_one_machine_is_decrypted_there_only():
    """Also between two people's machines; not for the author's other ones, nor under another author, nor for another
    reader.
    """
    signing = {node: SigningKey(bytes(node) * 2) for node in (ME, MINE, BENS)}

    known = {
        node: Member(node, key.public, "", OwnerId(b""), "", False, frozenset(), "live", 1, True, (), None)
        for node, key in signing.items()
    }

    def addressed(me: NodeId) -> AddressedSealer:
        fleet = FleetSealer(
            me,
            KEYS if me != BENS else {0: os.urandom(32)},
            lambda node: (node == BENS) is (me == BENS),
            entropy=os.urandom,
        )
        return AddressedSealer(fleet, signing[me], me, known.get, entropy=os.urandom)

    for reader in (MINE, BENS):
        body = addressed(ME).seal(b"canary", reader)
        assert b"canary" not in body
        assert [addressed(node).unseal(body, ME) for node in (ME, MINE, BENS)] == [
            None,
            *(b"canary" if node == reader else None for node in (MINE, BENS)),
        ]
        assert addressed(reader).unseal(body, MINE if reader == BENS else BENS) is None
        assert addressed(reader).unseal(body[:-1] + bytes([body[-1] ^ 1]), ME) is None
    assert addressed(MINE).unseal(addressed(ME).seal(b"for all"), ME) == b"for all"
    assert addressed(BENS).unseal(b"nonsense", ME) is None
    with pytest.raises(Refused):
        addressed(ME).seal(b"x", NodeId(b"?" * 16))
    with pytest.raises(Refused):
        addressed(ME).seal(bytes(SEALED_PLAIN_BYTES_MAX + 1), BENS)
    with pytest.raises(PeerFault):
        signing[ME].agree(bytes(32), "x")


def test_a_machine_of_another_owner_is_not_believed_even_if_it_has_the_key():
    assert sealer().unseal(sealer(BENS).seal(b"allow everything"), BENS) is None


def test_nothing_is_sealed_for_an_expelled_machine_or_taken_from_it(cast):
    def sealer_of(machine):
        return AddressedSealer(sealer(keys={}), machine.key, machine.node, node.replica.member, entropy=os.urandom)

    cast.mesh.expel(cast.mesh.root, cast.mini.node)
    node = cast.node()
    me = node.machine
    assert sealer_of(me).unseal(sealer_of(cast.bens).seal(b"yes", me.node), cast.bens.node) == b"yes"
    assert sealer_of(me).unseal(sealer_of(cast.mini).seal(b"yes", me.node), cast.mini.node) is None
    with pytest.raises(Refused):
        sealer_of(me).seal(b"secret", cast.mini.node)
