"""Finding the machine that a user names."""

from __future__ import annotations

import dataclasses
import os

import pytest

from mesh.base.errors import Refused
from mesh.base.names import base32, clean_name, fingerprint_text, node_id, owner_id
from mesh.base.ports import Member
from node.base.peers.machine_names import (
    CANDIDATES_MAX,
    AmbiguousMachine,
    NoSuchMachine,
    find_machine,
    find_other,
    machine_labels,
    title,
)


def member(name: str, state: str = "live") -> Member:
    key = os.urandom(32)
    return Member(
        node_id(key),
        key,
        clean_name(name),
        owner_id(key),
        "ana",
        True,
        frozenset({"member"}),
        state,
        None,
        False,
        (),
        None,
    )


def test_by_name_suffix_and_fingerprint():
    studio, mini = member("studio"), member("Mini")
    fleet = [studio, mini]
    assert find_machine("mini", fleet) is mini
    assert find_machine(title(mini), fleet) is mini
    print_of = fingerprint_text(studio.public_key)
    assert find_machine(print_of, fleet) is studio
    assert find_machine(base32(studio.node), fleet) is studio, "the id that --json prints"
    assert find_machine(print_of.upper().replace("-", "")[:12], fleet) is studio


def test_a_suffix_is_shown_only_where_the_name_could_mean_something_else():
    plain = [member(name) for name in ("laptop", "studio", "tower", "Ana's Mac")]
    alike = [member(name) for name in ("mini", "rn1ni", "twin", "TWIN", "desk", "here", "stud\u0456o")]
    others = [
        member(fingerprint_text(plain[0].public_key)[:4]),
        member("tower", "expelled"),
        dataclasses.replace(member("desk"), mine=False),
        dataclasses.replace(member("bens"), mine=False),
    ]
    fleet = [*plain, *alike, *others]
    labels = machine_labels(fleet)
    assert labels == {one.node: one.name if one in plain else title(one) for one in fleet}
    assert all(find_machine(labels[one.node], fleet) is one for one in fleet if one.is_in)


def test_a_task_goes_to_the_live_machine_of_the_same_owner_and_name():
    """A machine that left while this one was off stays stale here, and must not block the name after it
    joined again.
    """
    me, back = member("desk"), member("ana")
    old = dataclasses.replace(member("ana", "stale"), owner=back.owner)
    assert find_other("ana", me, [old, back], prefer_live=True) is back
    for others in ([old, back], [member("ana", "stale"), back], [dataclasses.replace(old, state="live"), back]):
        with pytest.raises(AmbiguousMachine):
            find_other("ana", me, others, prefer_live=others[0] is not old)


def test_look_alikes_are_ambiguous_and_the_error_lists_them():
    """A name equal after folding case, width and hidden characters never wins silently."""
    fleet = [member("B"), member("b "), member("B\u200b")]
    with pytest.raises(AmbiguousMachine) as caught:
        find_machine("b", fleet)
    for one in fleet:
        assert title(one) in caught.value.hint
    assert find_machine(f"b~{base32(fleet[1].node)[:6]}", fleet) is fleet[1]


def test_a_name_that_reads_like_another_machines_fingerprint_never_wins_over_it():
    """A member names itself like the fingerprint of the machine a person means, to be sent their tree."""
    mini = member("mini")
    whole = fingerprint_text(mini.public_key)
    for name in (whole, whole.replace("-", ""), base32(mini.node)):
        liar = member(name)
        assert find_machine(whole, [liar, mini]) is mini
        assert find_machine(base32(mini.node), [liar, mini]) is mini
    liar = member(whole[:9])
    with pytest.raises(AmbiguousMachine):
        find_machine(whole[:9], [liar, mini])
    assert find_machine("mini", [liar, mini]) is mini


def test_a_list_of_known_machines_says_that_it_is_cut():
    fleet = [member(f"worker{number}") for number in range(CANDIDATES_MAX + 2)]
    with pytest.raises(NoSuchMachine) as caught:
        find_machine("nobody", fleet)
    assert caught.value.hint.endswith(" and 2 more (hivemesh machine list)")


@pytest.mark.parametrize("text", ["", "~", "abc", "nobody", "~zzzz", "x" * 10_000, "\x00"])
def test_an_unknown_machine_is_a_usage_error_in_one_line(text: str):
    with pytest.raises(NoSuchMachine) as caught:
        find_machine(text, [member("studio")])
    assert "\n" not in caught.value.message
    assert len(caught.value.message) < 200


def test_an_expelled_machine_is_not_found():
    gone, mini = member("gone", "expelled"), member("mini")
    with pytest.raises(NoSuchMachine) as caught:
        find_machine("gone", [gone, mini])
    assert caught.value.message == f"{title(gone)} was expelled from this mesh"
    again = member("gone")
    assert find_machine("gone", [gone, again]) is again, "it came back with a new key"


def test_a_machine_that_left_is_not_found_but_one_that_is_offline_is():
    left, away = dataclasses.replace(member("mini", "gone"), left=True), member("attic", "gone")
    assert find_machine("attic", [left, away]) is away
    with pytest.raises(NoSuchMachine) as caught:
        find_machine("mini", [left, away])
    assert caught.value.message == f"{title(left)} left this mesh"
    again = member("mini")
    assert find_machine("mini", [left, again]) is again, "it came back with a new key"


def test_where_another_machine_is_meant_this_one_is_told_apart_from_an_unknown_one():
    me, mini = member("studio"), member("mini")
    assert find_other("mini", me, [mini]) is mini
    for typed in ("studio", title(me), fingerprint_text(me.public_key)):
        with pytest.raises(Refused, match="this machine itself"):
            find_other(typed, me, [mini])
    with pytest.raises(NoSuchMachine) as caught:
        find_other("nobody", me, [mini])
    assert caught.value.hint == "known machines: mini"
    with pytest.raises(NoSuchMachine) as caught:
        find_other("nobody", me, [])
    assert "hivemesh invite" in caught.value.hint
    with pytest.raises(AmbiguousMachine):
        find_other("studio", me, [member("studio")])
