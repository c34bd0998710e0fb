"""Policy lines: their meaning, the people they apply to, and invalid lines."""

from __future__ import annotations

import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Usage
from mesh.base.names import NodeId, OwnerId, base32, clean_name
from mesh.base.ports import Member
from mesh.records.certificates import nobody
from node.base.config.policy_rules import NO_CAPS, TaskCaps, person_text, read_line, write_line
from node.base.messages.tasks import TaskSpec

BEN = OwnerId(b"b" * 16)
WHO = person_text("ben", BEN)
REPOSITORY = b"r" * 16
SPEC = TaskSpec(1, (b"make",), "shop", REPOSITORY, "ab" * 20, 60)


def member(owner: OwnerId = BEN, *, roles: tuple[str, ...] = ("member",)) -> Member:
    return Member(
        NodeId(b"n" * 16), b"k" * 32, "laptop", owner, "ben", False, frozenset(roles), "live", 1, True, (), None
    )


@pytest.mark.parametrize(
    ("text", "caps"),
    [
        (f"allow owner={WHO}", NO_CAPS),
        (f"ask owner={base32(BEN)}", NO_CAPS),
        ("ask role=admin network=off", TaskCaps(network="off")),
        ("Ask Role=Admin network=OFF project=Shop", TaskCaps(network="off")),
        (
            f"allow owner={WHO} sandbox=required timeout=2h cost_usd=2.50 lend_key=yes",
            TaskCaps(True, "", 7200, 250, True),
        ),
    ],
)
def test_a_line_states_a_person_and_limits(text: str, caps: TaskCaps):
    line = read_line(text)
    assert (line.decision, line.caps, str(line), line.narrowed) == (
        text.split()[0].lower(),
        caps,
        text,
        "project" in text,
    )
    assert line.matches(member(roles=("member", "admin")), SPEC)
    assert not line.matches(member(OwnerId(b"x" * 16)), SPEC)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "allow, ask or deny"),
        ("owner=x", "allow, ask or deny"),
        ("allow", "either a person or a role"),
        (f"allow repository={base32(REPOSITORY)}", "only restrict"),
        ("allow project=shop", "only restrict"),
        ("allow agent=claude cost_usd=5", "only restrict"),
        (f"allow owner={WHO} role=member", "either a person or a role"),
        ("allow owner=ben", "a name without an id"),
        (f"allow owner={WHO[:-1]}", "a name without an id"),
        ("allow role=boss", "no role"),
        (f"allow owner={WHO} colour=blue", "is not known"),
        (f"allow owner={WHO} project=shop project=barn", "each name once"),
        (f"allow owner={WHO} project", "each name once"),
        (f"allow owner={WHO} project=sh/op", "not a project name"),
        (f"allow owner={WHO} repository=shop", "26 characters"),
        (f"allow owner={WHO} sandbox=off", "only value of sandbox"),
        (f"allow owner={WHO} network=all", "off, on, host"),
        (f"allow owner={WHO} timeout=never", "timeout must be"),
        (f"allow owner={WHO} timeout=99w", "timeout must be"),
        (f"allow owner={WHO} cost_usd=0", "an amount"),
        (f"allow owner={WHO} cost_usd=nan", "an amount"),
        (f"allow owner={WHO} lend_key=maybe", "yes or no"),
        (f"deny owner={WHO} network=off", "cannot have limits"),
        (f'allow owner="{WHO}', "quotation mark"),
        (f"allow owner={WHO}\nallow role=member", "printable"),
        (f"allow owner={WHO} project={'x' * 500}", "at most"),
    ],
)
def test_an_invalid_line_is_explained(text: str, why: str):
    """A line with only a repository, an agent or a cost would rest on the requester's own claim."""
    with pytest.raises(Usage, match=why):
        read_line(text)


@pytest.mark.parametrize(
    ("words", "matches"),
    [
        ("project=shop", True),
        ("project=barn", False),
        (f"repository={base32(REPOSITORY)}", True),
        (f"repository={base32(b'x' * 16)}", False),
        ("repository=none", False),
        ("agent=none", True),
        ("agent=claude", False),
        ("agent=none project=shop", True),
        ("agent=none project=barn", False),
    ],
)
def test_claims_of_the_requester_only_restrict(words: str, matches: bool):
    line = read_line(f"allow owner={WHO} {words}")
    assert line.narrowed
    assert line.concerns(member())
    assert line.matches(member(), SPEC) is matches
    assert not line.matches(member(OwnerId(b"x" * 16)), SPEC)
    bare = dataclasses.replace(SPEC, repository=None, project="")
    assert read_line(f"allow owner={WHO} repository=none").matches(member(), bare)


def test_an_allow_line_for_a_role_excludes_machines_with_an_unproven_owner():
    """An admin can make any number of such machines."""
    unproven = member(nobody(NodeId(b"n" * 16)))
    assert [read_line(f"{word} role=member").matches(unproven, SPEC) for word in ("allow", "ask", "deny")] == [
        False,
        True,
        True,
    ]
    assert read_line("allow role=member").matches(member(), SPEC)


@given(
    st.text(max_size=80).map(clean_name),
    st.builds(
        TaskCaps,
        st.booleans(),
        st.sampled_from(["", "off", "on", "host"]),
        st.integers(0, 90_000),
        st.integers(0, 900_000),
        st.booleans(),
    ),
)
def test_a_formatted_line_is_parsed_back_unchanged(name: str, caps: TaskCaps):
    line = read_line(write_line("allow", person_text(name, BEN), [("project", "shop"), ("agent", "none")], caps))
    assert (line.owner, line.project, line.agent, line.caps) == (BEN, "shop", "", caps)


def test_limits_only_restrict():
    assert [
        TaskCaps(network=cap).network_of(own) for cap in ("", "off", "on", "host") for own in ("off", "on", "host")
    ] == ["off", "on", "host", "off", "off", "off", "off", "on", "on", "off", "on", "host"]
    assert [TaskCaps(timeout_s=cap).limit_s(60, 100) for cap in (0, 30, 90)] == [60, 30, 60]


def test_only_caution_holds_under_the_other_names_of_a_repository():
    lines = [read_line(f"{word} owner={WHO} project=barn") for word in ("allow", "deny")]
    assert [line.matches(member(), SPEC, ["barn"]) for line in lines] == [False, True]
