"""The key exchange of `pair`: digits match only without an attacker in between, and nothing is granted before."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.errors import MeshError, PeerFault, Refused
from mesh.join.sas import (
    ROLES,
    Introduction,
    KeyAgreement,
    SasInitiator,
    SasResponder,
    instances_untrusted,
    is_issuer,
    is_pair_hello,
)
from mesh.records.invite import LINK_CHARS_MAX, InviteBody, write_link
from mesh.records.kinds import Role
from tests.support.fakes.meshes import NOW_S, Mesh

MESH = Mesh("pairwise")
STUDIO = Introduction("studio", MESH.mesh, MESH.founder.key.public, "ana", 100, False, True)
FRESH = Introduction("mini", b"m" * 16, bytes(32), "ana", 200, True, True)
NAMES = (b"a" * 16, b"b" * 16)


def meet(change=lambda number, message: message) -> tuple[KeyAgreement, KeyAgreement]:
    """Both sides of one run; ``change`` sees P1 to P4 on their way."""
    starter = SasInitiator(STUDIO, NAMES, entropy=os.urandom)
    hello = change(1, starter.hello)
    assert instances_untrusted(hello)
    answerer = SasResponder(FRESH, hello, entropy=os.urandom)
    opening = starter.opening_untrusted(change(2, answerer.reply))
    closing, there = answerer.agreement_untrusted(change(3, opening))
    return starter.agreement_untrusted(change(4, closing)), there


def link(**changes: object) -> str:
    body = InviteBody(
        1, MESH.mesh, MESH.founder.key.public, b"i" * 16, b"s" * 16, int(ROLES), 1, NOW_S + 60, True, "ana", ()
    )
    return write_link(MESH.founder.key, replace(body, **changes))


def test_each_screen_shows_the_digits_the_other_one_asks_for():
    here, there = meet()
    assert len(here.shown) == len(there.shown) == 6
    assert here.shown.isdigit()
    assert here.shown != there.shown, "the odds against it are a million to one"
    assert (here.judge(there.shown), there.judge(here.shown)) == ("right", "right")
    assert here.judge(f" {there.shown[:3]}-{there.shown[3:]} ") == "right"
    assert here.judge(here.shown) == "own"
    for slip in ("", "12345", "1234567", "12345x", "١٢٣٤٥٦", "\ud800" * 6):
        assert here.judge(slip) == "malformed"
    other = f"{(int(there.shown) + 1) % 10**6:06}"
    assert here.judge(other) == ("own" if other == here.shown else "wrong")
    assert (here.peer, there.peer) == (FRESH, STUDIO)


def test_results_and_the_link_reach_the_peer_only():
    here, there = meet()
    mine, theirs = here.result(right=True), there.result(right=False)
    assert there.result_untrusted(mine) is True
    assert here.result_untrusted(theirs) is False
    with pytest.raises(PeerFault):
        here.result_untrusted(mine)
    assert there.link_untrusted(here.seal_link(link())).mesh == MESH.mesh
    stranger, _ = meet()
    for sealed in (b"", stranger.seal_link(link()), bytes(4096)):
        with pytest.raises(PeerFault):
            there.link_untrusted(sealed)


@pytest.mark.parametrize(
    "changes",
    [
        {"roles": int(Role.MEMBER)},
        {"uses": 2},
        {"mine": False},
        {"owner_name": "eve"},
        {"life_s": 60},
        {"mesh": b"x" * 16},
    ],
    ids=lambda changes: next(iter(changes)),
)
def test_an_invite_that_differs_from_the_introduction_is_refused(changes: dict[str, object]):
    here, there = meet()
    with pytest.raises(PeerFault, match="does not match its introduction"):
        there.link_untrusted(here.seal_link(link(**changes)))


def test_a_link_of_another_machine_or_none_is_refused():
    here, there = meet()
    other = Mesh("another")
    body = InviteBody(
        1, other.mesh, other.founder.key.public, b"i" * 16, b"s" * 16, int(ROLES), 1, NOW_S + 60, True, "ana", ()
    )
    for text in (write_link(other.founder.key, body), "hmi_", "", "x" * 1000):
        with pytest.raises(PeerFault):
            there.link_untrusted(here.seal_link(text))


def test_digits_depend_on_the_keys_alone_and_later_messages_cannot_change_them():
    """An attacker in between chooses both introductions; if the digits covered them, it could search for a match."""
    taken: list[str] = []
    for name in ("mini", "other"):
        seeds = iter([bytes([7]) * 32])
        starter = SasInitiator(STUDIO, NAMES, entropy=lambda size, seeds=seeds: next(seeds))
        answerer = SasResponder(replace(FRESH, name=name), starter.hello, entropy=lambda size: bytes([9]) * size)
        _, there = answerer.agreement_untrusted(starter.opening_untrusted(answerer.reply))
        taken.append(there.shown)
    assert taken[0] == taken[1]


def test_an_attacker_in_between_matches_the_digits_by_chance_only():
    """In front of each side it must fix its own key before it can know the digits: the commitment holds it to that."""
    studio = SasInitiator(STUDIO, NAMES, entropy=os.urandom)
    to_mini = SasInitiator(STUDIO, NAMES, entropy=os.urandom)
    mini = SasResponder(FRESH, to_mini.hello, entropy=os.urandom)
    to_studio = SasResponder(FRESH, studio.hello, entropy=os.urandom)
    closing, as_mini = to_studio.agreement_untrusted(studio.opening_untrusted(to_studio.reply))
    _, there = mini.agreement_untrusted(to_mini.opening_untrusted(mini.reply))
    here = studio.agreement_untrusted(closing)
    assert here.judge(there.shown) != "right", "the odds against it are a million to one"
    assert there.judge(here.shown) != "right"
    assert here.judge(as_mini.shown) == "right", (
        "the one in between knows what would be right, and cannot have it shown"
    )
    # Another key than the one committed to, searched for once the answer is known, is refused.
    again = SasInitiator(STUDIO, NAMES, entropy=os.urandom)
    with pytest.raises(PeerFault, match="committed"):
        SasResponder(FRESH, to_mini.hello, entropy=os.urandom).agreement_untrusted(again.opening_untrusted(mini.reply))


@settings(max_examples=150, deadline=None)
@given(st.integers(1, 4), st.data())
def test_no_message_can_be_changed_without_it_showing(number: int, draw: st.DataObject):
    """A run with one byte changed fails, or ends with digits that do not agree."""

    def change(at: int, message: bytes) -> bytes:
        if at != number:
            return message
        where = draw.draw(st.integers(0, len(message) - 1))
        return message[:where] + bytes([message[where] ^ draw.draw(st.integers(1, 255))]) + message[where + 1 :]

    try:
        here, there = meet(change)
    except MeshError:
        return
    raise AssertionError(f"a changed P{number} was taken: {here.shown} {there.shown}")


@pytest.mark.parametrize(
    "hello", [b"", b"HP1", b"HP1" + bytes(65), b"HP2" + bytes(65), b"HP1\x02" + bytes(64), b"HP1\x01" + bytes(65)]
)
def test_an_invalid_first_message_is_refused(hello: bytes):
    with pytest.raises(PeerFault):
        instances_untrusted(hello)


def test_a_beginning_names_both_machines():
    hello = SasInitiator(STUDIO, NAMES, entropy=os.urandom).hello
    assert is_pair_hello(hello)
    assert instances_untrusted(hello) == NAMES


def test_the_key_of_the_other_side_may_not_be_one_s_own_or_of_low_order():
    for reply in (bytes(32), b"\x01" + bytes(31), b"\xff" * 32, b"", bytes(33)):
        with pytest.raises(PeerFault):
            SasInitiator(STUDIO, NAMES, entropy=os.urandom).opening_untrusted(reply)


STANDINGS = st.builds(
    Introduction,
    st.just("m"),
    st.binary(min_size=16, max_size=16),
    st.just(bytes(32)),
    st.just("ana"),
    st.integers(0, 3),
    st.booleans(),
    st.booleans(),
)


def decided(one: Introduction, other: Introduction) -> bool | str:
    """Return whether the first machine is the issuer, or the reason why neither is."""
    try:
        return is_issuer(one, other)
    except Refused as refused:
        return refused.reason


@given(STANDINGS, STANDINGS)
def test_both_sides_come_to_the_same_or_both_refuse(one: Introduction, other: Introduction):
    issues, there = decided(one, other), decided(other, one)
    if isinstance(issues, str):
        assert there == issues
        return
    assert there is not issues
    issuer, joiner = (one, other) if issues else (other, one)
    assert issuer.able
    assert joiner.alone


def test_the_older_mesh_stays():
    older, younger = replace(FRESH, mesh=b"o" * 16, founded_s=1), replace(FRESH, founded_s=2)
    assert is_issuer(older, younger)
    assert not is_issuer(younger, older)
    assert is_issuer(replace(younger, alone=False), older), "one that cannot leave lets the other in, whatever its age"
    assert decided(STUDIO, replace(FRESH, alone=False)) == "in_a_mesh"
    assert decided(FRESH, FRESH) == "member"
    assert decided(replace(STUDIO, able=False), replace(FRESH, able=False)) == "role"


def test_a_key_that_was_chosen_after_the_commitment_is_refused():
    committed, chosen = (SasInitiator(STUDIO, NAMES, entropy=os.urandom) for _ in range(2))
    answerer = SasResponder(FRESH, committed.hello, entropy=os.urandom)
    chosen.hello = committed.hello
    with pytest.raises(PeerFault, match="committed"):
        answerer.agreement_untrusted(chosen.opening_untrusted(answerer.reply))


def test_a_machine_s_own_key_sent_back_is_refused():
    def entropy(size: int) -> bytes:
        return bytes([7]) * size

    starter = SasInitiator(STUDIO, NAMES, entropy=entropy)
    with pytest.raises(PeerFault, match="not a key"):
        starter.opening_untrusted(SasResponder(FRESH, starter.hello, entropy=entropy).reply)


def test_an_overlong_message_is_refused_although_it_holds_the_invite():
    here, there = meet()
    with pytest.raises(PeerFault, match="too large"):
        there.link_untrusted(here.seal_link(link() + " " * 2 * LINK_CHARS_MAX))
