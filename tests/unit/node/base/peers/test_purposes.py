"""The table of channel purposes is complete, and decides before any handler does."""

from __future__ import annotations

import itertools
import json
from functools import partial

import pytest
import trio

from mesh.base.errors import Unreachable
from mesh.base.ports import NOT_SERVED, Member
from mesh.link import handshake
from mesh.link.messages import CIRCUIT_PURPOSE, FROZEN_PURPOSES
from mesh.records.kinds import ROLES_ALL, Role, role_names
from mesh.records.presence import REVISION
from mesh.replica import promotion, rotate_key
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import (
    PURPOSE_CIRCUIT,
    PURPOSE_OFFER,
    PURPOSE_PROMOTION,
    PURPOSE_ROTATION,
    PURPOSE_UPDATE,
    PURPOSES,
    refusal,
)
from tests.process.nodes import ROOT
from tests.support.fakes.overlays import founder, open_machine, until

NUMBERS = {one.number for one in PURPOSES}
FROZEN = ("circuit", "observed address", "hole punch", "key rotation", "update")
FOR_OTHER_PEOPLE = {20, 26, 27, 32, 64, 65, 66, 67, 81, 92, 94, 97, 122, 262, 420, 425}
"""Circuits, new keys, tasks, about which the worker's policy decides, and projects, about which shares or a host do."""
OF_ANYBODYS_ROLE = {"admin": 40, "relay": 41}
OF_ANY_ROLE = {199, 245, 250}
OF_VIEWERS = OF_ANY_ROLE | {100, 102, 215, 220, 230, 240, 252, 265, 500, 680}
OF_MEMBERS = OF_VIEWERS | {110, 140, 160, 170, 180, 190, 200, 232, 251, 253, 254, 255, 256, 257, 260, 261, 480}
OF_MEMBERS |= {507, 510, 530}
OF_ROLE = {
    "relay": OF_ANY_ROLE | {482},
    "worker": OF_ANY_ROLE | {424},
    "viewer": OF_VIEWERS,
    "member": OF_MEMBERS,
    "admin": OF_ANY_ROLE | {34},
}


def test_the_purposes_that_the_mesh_serves_have_its_numbers():
    declared = PURPOSE_CIRCUIT.number, PURPOSE_ROTATION.number, PURPOSE_PROMOTION.number
    assert declared == (CIRCUIT_PURPOSE, rotate_key.PURPOSE, promotion.PURPOSE)


def test_the_purposes_and_the_words_of_their_refusals_are_those_that_released_versions_know():
    def machine(*, mine: bool) -> Member:
        return Member(bytes(16), bytes(32), "mini", bytes(16), "ana", mine, frozenset(), "live", None, True, (), None)

    assert json.loads((ROOT / "tests/support/vectors/purposes.json").read_text()) == [
        {
            "number": one.number,
            "name": one.name,
            "right": one.right,
            "own_only": one.own_only,
            "role": one.role,
            "to_another_owner": refusal(PURPOSES, one.number, machine(mine=False)),
            "to_no_role": refusal(PURPOSES, one.number, machine(mine=True)),
        }
        for one in PURPOSES
    ], "edit tests/support/vectors/purposes.json by hand"
    assert refusal(PURPOSES, 511, machine(mine=True)) == "nobody serves that here"


def test_all_purposes_roles_and_owners():
    for roles, mine, state in itertools.product(range(ROLES_ALL + 1), (True, False), ("live", "expelled")):
        names = frozenset(role_names(Role(roles)))
        opener = Member(bytes(16), bytes(32), "mini", bytes(16), "ana", mine, names, state, None, True, (), None)
        own = OF_ANY_ROLE.union(*(OF_ROLE[name] for name in names)) if mine and state == "live" else set()
        own |= {number for role, number in OF_ANYBODYS_ROLE.items() if role in names}
        assert {
            purpose for purpose in range(1024) if not refusal(PURPOSES, purpose, opener)
        } == FOR_OTHER_PEOPLE | own, "a new purpose belongs in one of the sets at the top of this file"
    assert {purpose for purpose in range(1024) if not refusal(PURPOSES, purpose, None)} == FOR_OTHER_PEOPLE


async def test_a_handler_never_sees_a_channel_that_the_table_refuses(tmp_path):
    async with (
        open_machine(tmp_path / "ana", founder(), refusal=partial(refusal, PURPOSES)) as ana,
        open_machine(tmp_path / "ben", await ana.invited("ben", for_person="ben")) as ben,
    ):
        await until(lambda: ana.linked(ben) and ben.linked(ana))
        careless = ana.overlay.incoming(range(1024))
        with trio.fail_after(30):
            for purpose in (*NUMBERS - FOR_OTHER_PEOPLE - {OF_ANYBODYS_ROLE["relay"]}, 511):
                channel = await ben.overlay.open_channel(ana.id, purpose, b"hello")
                lacks = "role admin" if purpose == OF_ANYBODYS_ROLE["admin"] else "same owner"
                with pytest.raises(Unreachable, match=lacks if purpose in NUMBERS else NOT_SERVED):
                    await channel.receive()
            await ben.overlay.open_channel(ana.id, 64, b"hello")
            assert (await careless.receive()).purpose == 64


async def test_between_revisions_only_the_frozen_purposes_open_and_an_offer_is_let_in(tmp_path, monkeypatch):
    monkeypatch.setattr(handshake, "REVISION", REVISION - 1)  # Each end takes the other for an older one.
    assert {purpose.number for purpose in PURPOSES if purpose.name in FROZEN} == FROZEN_PURPOSES
    async with (
        open_machine(tmp_path / "ana", founder()) as ana,
        open_machine(tmp_path / "mini", await ana.invited("mini")) as mini,
    ):
        await until(lambda: ana.linked(mini) and mini.linked(ana))
        assert not is_reachable(ana.replica.member(mini.id))
        careless = ana.overlay.incoming(range(1024))
        with trio.fail_after(30):
            for purpose in NUMBERS - FROZEN_PURPOSES:
                with pytest.raises(Unreachable, match="runs another version"):
                    await mini.overlay.open_channel(ana.id, purpose, b"hello")
            for purpose in NUMBERS - FROZEN_PURPOSES - {PURPOSE_OFFER.number}:
                channel = await mini.overlay.links[ana.id].link.open_channel(purpose, b"hello")  # As an old one does.
                with pytest.raises(Unreachable, match="there: hivemesh machine update mini"):
                    await channel.receive()
            await mini.overlay.links[ana.id].link.open_channel(PURPOSE_OFFER.number, b"hello")
            assert (await careless.receive()).purpose == PURPOSE_OFFER.number
            await mini.overlay.open_channel(ana.id, PURPOSE_UPDATE.number, b"hello")
            assert (await careless.receive()).purpose == PURPOSE_UPDATE.number
    async with open_machine(tmp_path / "ana") as ana:
        ana.replica.heard.clear()  # As after an hour, when its presence has expired.
        assert ana.replica.member(mini.id).is_other_revision
