"""Tests of the ids that are added to people in policy lines."""

from __future__ import annotations

import pytest

from mesh.base.errors import Usage
from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member
from node.base.config.people import find_person, with_ids
from node.base.config.policy_rules import person_text, read_line


def member(owner: bytes, name: str, state: str = "live") -> Member:
    return Member(
        NodeId(owner * 16), b"k" * 32, "m", OwnerId(owner * 16), name, False, frozenset(), state, 1, True, (), None
    )


MESH = [
    member(b"a", "Ana"),
    member(b"b", "Ben"),
    member(b"c", "Ben"),
    member(b"d", 'O"Brien, Jr'),
    member(b"e", "Eva", "expelled"),
]


def test_a_name_becomes_the_one_person_who_bears_it():
    assert find_person("ANA", MESH) == person_text("Ana", OwnerId(b"a" * 16))
    assert read_line(with_ids("allow owner=ana project=shop", MESH)).owner == b"a" * 16
    assert read_line(with_ids(r'allow owner="O\"Brien, Jr" project=shop', MESH)).owner == b"d" * 16
    assert (
        read_line(with_ids(f"allow owner=ben~{person_text('', OwnerId(b'c' * 16))[1:5]}", MESH[:2] + MESH[2:3])).owner
        == b"c" * 16
    )


def test_a_name_of_several_people_or_of_none_is_no_person():
    with pytest.raises(Usage, match="2 people have the name ben") as error:
        with_ids("allow owner=ben", MESH)
    assert person_text("Ben", OwnerId(b"c" * 16)) in error.value.hint
    for nobody in ("eva", "carol"):
        with pytest.raises(Usage, match="nobody in this mesh"):
            with_ids(f"allow owner={nobody}", MESH)


def test_an_id_stays_as_it_is():
    for line in (
        f"deny owner={person_text('x', OwnerId(b'x' * 16))}",
        f"deny owner={person_text('', OwnerId(b'x' * 16))[1:]}",
        "ask role=member",
        "nonsense",
    ):
        assert with_ids(line, MESH) == line
