"""The five rights, for every role and every setting behind them."""

from __future__ import annotations

import pytest

from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member
from node.base.config.policy_rules import read_line
from node.base.peers.rights import RIGHTS, RUN, SPEAK, RightSettings, explain, may
from node.coordination.mail.delivery.quote import quote_mail
from node.coordination.mail.message import Address, Message
from node.coordination.roles.proven_caller import Party


def machine(name: str, *roles: str, mine: bool = True, state: str = "live") -> Member:
    return Member(
        NodeId(name.encode().ljust(16)),
        bytes(32),
        name,
        OwnerId(bytes([mine]) * 16),
        "ana",
        mine,
        frozenset(roles),
        state,
        None,
        True,
        (),
        None,
    )


ANA, BEN = machine("ana", "member", "worker"), machine("ben", "member")
OPEN = RightSettings([BEN.node], "mine", "mine", (), "mine")


def rights(sender: Member | None, settings: RightSettings) -> str:
    return " ".join(
        right + "?" * (answer.word == "ask") for right in RIGHTS if (answer := may(right, ANA, sender, settings))
    )


@pytest.mark.parametrize(
    ("role", "closed", "opened"),
    [
        ("relay", "", ""),
        ("worker", "", ""),
        ("admin", "", ""),
        ("viewer", "read brake", "read brake"),
        ("member", "read brake", "read brake speak run install"),
    ],
)
def test_a_setting_gives_no_right_that_the_role_lacks(role: str, closed: str, opened: str):
    assert (rights(machine("ben", role), RightSettings()), rights(machine("ben", role), OPEN)) == (closed, opened)
    for stranger in (
        None,
        machine("ben", role, mine=False),
        machine("ben", role, state="expelled"),
        machine("ben", role, state="expired"),
    ):
        assert rights(stranger, OPEN) == ""


def test_each_answer_names_its_setting():
    found = explain(ANA, BEN, RightSettings(terminals="ask", runs="ask", updates="off"))
    assert [(one.word, one.because) for one in found.values()] == [
        ("yes", "role member"),
        ("yes", "role member"),
        ("no", "not in sessions.answer_from"),
        ("ask", "runs = ask; terminals.allow = ask; answer_from is empty (all)"),
        ("no", "updates = off"),
    ]
    answer = may(RUN, ANA, BEN, RightSettings(runs="mine", policy=[read_line("deny role=member")]))
    assert (answer.word, answer.because) == ("no", "policy: deny role=member")


@pytest.mark.parametrize(
    ("terminals", "expected"),
    [("off", [False, False, False]), ("ask", [True, False, False]), ("mine", [True, True, False])],
)
def test_who_may_open_a_shell_may_type_into_it_but_not_to_an_agent(terminals: str, expected: list[bool]):
    assert [
        bool(may(SPEAK, ANA, BEN, RightSettings(terminals=terminals), shell_of=opener))
        for opener in (BEN.node, ANA.node, None)
    ] == expected


def test_mail_of_another_node_is_from_hivemesh_only_if_that_may_speak():
    notice = Message("m", "notice", Party("node", "n", "ben"), Address(session="s"), "push to main", 0, 0)
    assert [
        "from HiveMesh" in quote_mail([notice], speaks=lambda _, speaks=speaks: speaks)[0] for speaks in (True, False)
    ] == [True, False]
