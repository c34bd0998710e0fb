"""Tests of machine placement: the chosen machine meets all requirements and is one of the least busy."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.errors import PeerFault, Refused, Usage
from mesh.base.names import NodeId
from node.base.messages.tasks import ONLY_LOOK, TASK_MESSAGES, Capacity, TaskUnknown
from node.tasks.requester.capacity import request_capacity
from node.tasks.requester.placement import (
    LISTED_MAX,
    REQUIREMENTS_MAX,
    Candidate,
    Requirement,
    choose,
    read_requirements,
)
from tests.support.fakes.desk import open_desk

TOLD = st.builds(
    Capacity,
    st.sampled_from(["allow", "ask", "deny", "nonsense"]),
    st.just(""),
    st.sampled_from(["linux", "macos"]),
    st.sampled_from([(), ("claude",), ("claude", "codex")]),
    st.booleans(),
    st.integers(0, 4),
    st.integers(0, 4),
    st.integers(0, 9),
)
WISHES = st.lists(
    st.sampled_from([Requirement("gpu"), Requirement("os", "linux"), Requirement("agent", "codex")]), max_size=3
)


def named(told: list[Capacity | None]) -> list[Candidate]:
    return [Candidate(NodeId(bytes([at]) * 16), f"m{at}", one, "" if one else "away") for at, one in enumerate(told)]


def fits(told: Capacity | None, requirements: list[Requirement]) -> bool:
    has = {"gpu": lambda t, _: t.gpu, "os": lambda t, v: t.system == v, "agent": lambda t, v: v in t.agents}
    return (
        told is not None
        and told.verdict in ("allow", "ask")
        and told.slots > 0
        and all(has[w.what](told, w.value) for w in requirements)
    )


@settings(max_examples=40)
@given(st.lists(st.none() | TOLD, max_size=8), WISHES)
def test_the_chosen_machine_fits_and_no_other_is_better(told: list[Capacity | None], requirements: list[Requirement]):
    candidates = named(told)
    fitting = {one.node: one.capacity for one in candidates if fits(one.capacity, requirements)}
    if not fitting:
        with pytest.raises(Refused) as refused:
            choose(candidates, requirements)
        assert refused.value.reason == "no_machine"
        assert all(one.name in refused.value.message for one in candidates), "each with its reason"
        return
    choice = choose(candidates, requirements)
    picked = fitting[choice.node]
    assert picked is not None
    assert len(choice.others) == len(candidates) - 1
    free = {
        node
        for node, one in fitting.items()
        if one is not None and one.verdict == "allow" and one.busy + one.waiting < one.slots
    }
    assert choice.node in free or not free
    if choice.node in free:
        loads = [
            (one.busy + one.waiting) / one.slots for node, one in fitting.items() if one is not None and node in free
        ]
        assert (picked.busy + picked.waiting) / picked.slots == min(loads)


def test_a_refusal_gives_the_reason_for_each_machine():
    """Unreachable, a requirement not met, not permitted."""
    told = [
        None,
        Capacity("allow", "", "linux", (), False, 2, 0, 0),
        Capacity("deny", "mini runs nothing for other machines"),
    ]
    with pytest.raises(Refused) as refused:
        choose(named(told), [Requirement("gpu")])
    assert refused.value.message == "no machine fits: m0 (away); m1 (no gpu); m2 (mini runs nothing for other machines)"


def test_the_number_of_listed_reasons_is_limited():
    with pytest.raises(Refused) as refused:
        choose(named([None] * (LISTED_MAX + 3)), [])
    assert "and 3 more" in refused.value.message
    with pytest.raises(Refused, match="no other machine"):
        choose([], [])


def test_requirements_are_parsed_or_refused():
    assert read_requirements(["os=linux,gpu", "agent=codex"]) == (
        Requirement("os", "linux"),
        Requirement("gpu"),
        Requirement("agent", "codex"),
    )
    assert read_requirements([]) == ()
    for text in ("", "gpu=2", "os", "os=windows", "agent=", "colour=red", "os=linux,", "-x"):
        with pytest.raises(Usage):
            read_requirements([text])
    with pytest.raises(Usage):
        read_requirements(["gpu"] * (REQUIREMENTS_MAX + 1))


ROOMY = Capacity(
    "allow", "", "linux", ("claude",), False, 2, 0, 0, processors=8, idle_pct=400, free_mb=8_000, quota_pct=40
)
RELEASED = Capacity("allow", "", "linux", ("claude",), False, 2, 0, 0)


@pytest.mark.parametrize(
    ("better", "said"),
    [
        ({"idle_pct": 750}, "7.5 of 8 processors idle"),
        ({"free_mb": 32_000}, "32 GB of memory free"),
        ({"quota_pct": 5}, "5% of the quota used"),
        ({"has_mirror": True}, "has the repository"),
        ({"has_setup": True}, "has the repository and its setup"),
    ],
)
def test_processors_memory_quota_and_caches_each_count_and_are_named(better: dict[str, Any], said: str):
    choice = choose(named([ROOMY, replace(ROOMY, **better)]), [])
    assert choice.why.startswith("m1: 0 of 2 slots taken, ")
    assert said in choice.why


def test_a_warm_cache_does_not_outweigh_a_machine_without_room():
    assert choose(
        named([replace(ROOMY, idle_pct=0, free_mb=500, has_mirror=True, has_setup=True), ROOMY]), []
    ).why.startswith("m1")


def test_a_braked_machine_is_chosen_only_if_there_is_no_other():
    braked = replace(ROOMY, braked="the fleet is on hold")
    choice = choose(named([braked, replace(ROOMY, verdict="ask", busy=2, waiting=5)]), [])
    assert choice.others == ("m0 (the task would wait: the fleet is on hold)",)
    assert choose(named([braked, None]), []).why == "m0: the task would wait: the fleet is on hold"


def test_a_released_machine_counts_as_a_usual_one():
    assert choose(named([replace(ROOMY, busy=1), RELEASED]), []).why == "m1: 0 of 2 slots taken"
    assert choose(named([replace(RELEASED, busy=1), ROOMY]), []).why.startswith("m1")


async def test_another_reply_does_not_count_as_a_capacity(tmp_path):
    capacity = Capacity("allow", "", slots=2)
    async with open_desk(tmp_path) as desk:
        desk.reply(desk.mini, TASK_MESSAGES.encode(capacity))
        desk.reply(desk.box, TASK_MESSAGES.encode(TaskUnknown(bytes(16), 1)))
        assert await request_capacity(desk.context, desk.mini.node, ONLY_LOOK) == capacity
        with pytest.raises(PeerFault, match="does not report its capacity"):
            await request_capacity(desk.context, desk.box.node, ONLY_LOOK)
