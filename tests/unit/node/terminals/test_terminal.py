"""Names of terminals, the rights on them, their records and their rows."""

from __future__ import annotations

import itertools
from dataclasses import replace
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.codec import encode
from mesh.base.errors import Usage
from mesh.base.names import base32
from mesh.base.ports import Member
from mesh.records.kinds import UNKNOWN_BODY_BYTES_MAX
from mesh.records.sealing import FleetSealer
from node.base.messages.tasks import KIND_RUN, KIND_TERMINAL, TaskSpec
from node.base.messages.terminals import ANSWERERS_MAX, AccessBody, TerminalSpec
from node.tasks.state.terminal_spec import check_name, is_valid_terminal
from node.terminals.records import TerminalRecords, assign_keys, body_of, terminal_from
from node.terminals.rights import END, SEE, TYPE, Access, refusal
from node.terminals.rows import Fleet, with_terminals
from node.terminals.terminal import Terminal, free_name, matching


def machine(name, *, mine=True, roles=("member",), state="live"):
    node = name.encode().ljust(16)
    return Member(node, bytes(32), name, bytes(16), "ana", mine, frozenset(roles), state, 1, state == "live", (), None)


LAPTOP, MINI, BOX = machine("laptop"), machine("mini"), machine("box")


def terminal(number, name="api", node=MINI, **fields):
    return replace(Terminal(base32(bytes([number]) * 16), node.node, name, "shell", "running", LAPTOP.node), **fields)


def test_a_name_here_goes_before_one_elsewhere_and_that_before_the_start_of_an_id():
    there, here = terminal(1), terminal(2, "API", LAPTOP)
    like_an_id = terminal(3, there.id[:5], session="0e5f4a48-2335")
    every = [there, here, like_an_id]
    assert matching(" api ", every, LAPTOP.node) == [here]
    left, moved = terminal(4, node=LAPTOP, session="abcd", state="done"), terminal(5, session="abcd")
    assert matching("api", [left, moved], LAPTOP.node) == [moved]
    assert matching("api", every, BOX.node) == [there, here]
    assert matching(there.id[:5], every, LAPTOP.node) == matching("0e5f", every, LAPTOP.node) == [like_an_id]
    assert matching(there.id[:6].upper(), every, LAPTOP.node) == [there]
    assert matching(there.id[:3], every, LAPTOP.node) == []


@given(st.text(), st.lists(st.text(max_size=8), max_size=4))
def test_a_chosen_name_is_valid_and_free(wish, taken):
    first = free_name(wish, taken)
    second = free_name(wish, [*taken, first.upper(), first])
    check_name(first)
    check_name(second)
    assert second.casefold() not in {name.casefold() for name in (*taken, first)}


@pytest.mark.parametrize("name", ["", "-a", " a", "a:b", "a\x1b[2J", "a\u202e", "ä" * 33])
def test_a_name_that_cannot_be_typed_or_shown_is_refused(name):
    with pytest.raises(Usage):
        check_name(name)


def test_an_offer_cannot_hide_anything_from_its_approval():
    sound = TaskSpec(KIND_TERMINAL, (b"claude",), "", None, None, 60, terminal=TerminalSpec("claude", resume="abc"))
    assert is_valid_terminal(sound)
    assert not is_valid_terminal(replace(sound, kind=KIND_RUN))
    assert not is_valid_terminal(replace(sound, env=("TOKEN",)))
    for change in (
        {"resume": "--help"},
        {"resume": "../x"},
        {"model": "--x"},
        {"own_tree": True},
        {"path": b"relative"},
        {"agent": "sh"},
    ):
        assert not is_valid_terminal(replace(sound, terminal=replace(sound.terminal, **change))), change


def test_only_a_named_machine_types_to_an_agent_and_other_people_do_nothing():
    kinds = (terminal(1), terminal(1, has_session=True), terminal(1, agent="claude"))
    for one, act, allow in itertools.product(kinds, (SEE, TYPE, END), ("ask", "mine", "off")):
        for stranger in (
            None,
            machine("laptop", mine=False),
            machine("laptop", roles=("worker",)),
            machine("laptop", state="expelled"),
        ):
            assert refusal(act, one, MINI, stranger, Access(allow, (LAPTOP.node,))).reason == "role"
        assert refusal(act, one, MINI, MINI, Access(allow)) is None
        assert (refusal(act, one, MINI, BOX, Access(allow, (BOX.node,))) is None) == (allow != "off")
        to_agent = act == TYPE and one is not kinds[0]
        assert (refusal(act, one, MINI, LAPTOP, Access(allow)) is None) == (allow != "off" and not to_agent)
        assert (refusal(act, one, MINI, BOX, Access(allow)) is None) == (allow == "mine" and not to_agent)


def test_the_largest_records_fit_those_that_released_machines_pass_on():
    longest = terminal(
        1,
        "n" * 64,
        project="p" * 64,
        cwd="/" + "ä" * 2000,
        branch="ü" * 128,
        session="s" * 64,
        agent="claude",
        state="cancelled",
    )
    body = body_of(replace(longest, attempt=1 << 32, exit_code=255, created_ms=1 << 46, since_ms=1 << 46), str)
    access = AccessBody("mine", (bytes(16),) * ANSWERERS_MAX, True)
    sealer = FleetSealer(MINI.node, {65535: bytes(32)}, bool, entropy=bytes)
    assert max(len(sealer.seal(encode(one))) for one in (body, access)) <= UNKNOWN_BODY_BYTES_MAX
    assert terminal_from(body_of(terminal(1, cwd="/a"), str), MINI.node) == terminal(1, cwd="/a")


def test_a_terminal_keeps_its_record_and_a_new_one_reuses_a_free_key():
    a, b, c = (body_of(terminal(number), str) for number in (1, 2, 3))
    first = assign_keys({}, [a, b])
    assert assign_keys(first, [c, b]) == {b"\x00": c, b"\x01": b}


def session(node, id_, status="working", **fields):
    return {
        "node": base32(node.node),
        "session": id_,
        "agent": "claude",
        "status": status,
        "stale": False,
        "health": [],
        "task": None,
        "project": "shop",
        **fields,
    }


def rows_of(rows, terminals, access):
    members = {one.node: one for one in (LAPTOP, MINI, BOX)}
    return with_terminals(rows, terminals, Fleet(LAPTOP, members.get, access, str, {terminal(2).id: "s1"}, 5))


def test_a_terminal_is_the_row_of_its_session_or_has_one_of_its_own():
    agent, shell = terminal(1, agent="claude", session="s1", has_session=True), terminal(2, "sh", session="s2")
    rows = rows_of([session(MINI, "s1"), session(BOX, "s1"), session(MINI, "s2", "ended")], [agent, shell], {})
    assert [(row["session"], row["terminal"], row["status"], row["parent"]) for row in rows] == [
        ("s1", agent.id, "working", None),
        ("s1", None, "working", None),
        (None, shell.id, "unknown", "s1"),
        ("s2", None, "ended", None),
    ]


def test_actions_are_refused_as_their_operations_would_be():
    def refused(row, terminals, access):
        return {
            action["do"]: action["refused"]
            for action in rows_of([row], terminals, access)[0]["actions"]
            if action["refused"]
        }

    agent, waiting = terminal(1, agent="claude", session="s1", has_session=True), session(MINI, "s1", "needs_you")
    assert refused(waiting, [agent], {MINI.node: Access("ask", (LAPTOP.node,))}) == {
        "compact": "its turn has not ended"
    }
    unnamed = refused(waiting, [agent], {MINI.node: Access("mine")})
    assert unnamed.keys() == {"allow", "say", "compact", "move", "restart"}
    assert all("machine trust" in sentence for sentence in unnamed.values())
    assert refused(waiting, [], {})["open"] == "mini has no terminals"
    assert (
        refused({**waiting, "stale": True}, [agent], {MINI.node: Access("mine")})["deny"] == "mini is not connected now"
    )
    assert rows_of([{**waiting, "shared_by": "ben"}], [], {})[0]["actions"] == []


def test_a_record_that_another_persons_machine_copied_is_no_terminal():
    keys, stranger = {1: bytes(32)}, machine("stranger", mine=False)
    body = FleetSealer(MINI.node, keys, bool, entropy=bytes).seal(encode(body_of(terminal(1), str)))
    entries = [SimpleNamespace(author=one.node, key=b"\0", body=body, received_ms=0) for one in (MINI, stranger)]
    directory = SimpleNamespace(me=LAPTOP, member={MINI.node: MINI, stranger.node: stranger}.get)
    sealer = FleetSealer(LAPTOP.node, keys, lambda node: node == MINI.node, entropy=bytes)
    records = TerminalRecords(
        SimpleNamespace(context=SimpleNamespace(directory=directory)),
        SimpleNamespace(entries=lambda *_: entries),
        sealer,
        str,
    )
    assert records.remote() == [terminal(1)]
