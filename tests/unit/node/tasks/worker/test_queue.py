"""Order of the queue: fair between requesters, and oldest first for each requester."""

from __future__ import annotations

from collections import Counter

from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.names import NodeId, TaskId
from node.base.messages.tasks import TaskSpec
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker.queue import busy_slots, has_older, has_slot, waiting_order

SPEC = TaskSpec(1, (b"true",), "", None, None, 60)
STATES = ("asking", "accepted", "starting", "running")


def task(number: int, requester: int, state: str = "accepted", attempt: int = 1, name: int | None = None) -> Task:
    key = Key(WORKED, NodeId(bytes([requester]) * 16), TaskId(bytes([number if name is None else name]) * 16), attempt)
    return Task(key, NodeId(b"w" * 16), SPEC, state, number)


LIVE = st.lists(st.tuples(st.integers(0, 3), st.sampled_from(STATES)), max_size=30).map(
    lambda rows: [task(number, requester, state) for number, (requester, state) in enumerate(rows)]
)


@settings(max_examples=40)
@given(LIVE)
def test_the_order_contains_each_waiting_task_once_and_keeps_each_requesters_order(live: list[Task]):
    order = waiting_order(live, {})
    assert sorted(one.created_ms for one in order) == [one.created_ms for one in live if one.state == "accepted"]
    for requester in {one.key.requester for one in order}:
        own = [one.created_ms for one in order if one.key.requester == requester]
        assert own == sorted(own)


@settings(max_examples=40)
@given(LIVE)
def test_the_requester_with_the_fewest_slots_goes_first(live: list[Task]):
    """At each turn, no other requester with a waiting task holds fewer slots."""
    taken = Counter(one.key.requester for one in live if one.state in ("starting", "running"))
    left = Counter(one.key.requester for one in live if one.state == "accepted")
    for one in waiting_order(live, {}):
        assert taken[one.key.requester] == min(taken[requester] for requester in left if left[requester])
        taken[one.key.requester] += 1
        left[one.key.requester] -= 1


def test_many_tasks_of_one_requester_do_not_delay_the_others():
    live = [*(task(number, 1) for number in range(20)), task(20, 2)]
    assert [one.created_ms for one in waiting_order(live, {})][:3] == [0, 20, 1]


def test_one_slot_is_reserved_for_the_owner():
    """Otherwise two long tasks of other users would block the owner's own machine."""

    def mine(node: NodeId) -> bool:
        return node == bytes([1]) * 16

    def starts(requester: int, running: tuple[int, ...], slots: int) -> bool:
        live = [task(number, one, "running") for number, one in enumerate(running)]
        return has_slot(NodeId(bytes([requester]) * 16), live, slots, mine)

    assert [starts(2, running, 2) for running in ((), (1,), (2,), (3,))] == [True, True, False, False]
    assert [starts(1, running, 2) for running in ((), (1,), (2,), (1, 2))] == [True, True, True, False]
    assert [starts(2, running, 1) for running in ((), (1,))] == [True, False], "a single one is everybody's"


def test_an_attempt_waits_for_the_end_of_the_previous_one():
    first, second = task(1, 1, "running", attempt=1, name=7), task(2, 1, attempt=2, name=7)
    assert has_older(second.key, [first, second])
    assert not has_older(first.key, [first, second])
    assert waiting_order([first, second], {}) == []
    assert waiting_order([second], {}) == [second]
    assert waiting_order([task(1, 2, "running", attempt=1, name=7), second], {}) == [second], (
        "another requester's id says nothing"
    )
    assert busy_slots([first, second]) == 1


@settings(max_examples=40)
@given(st.lists(st.integers(0, 3), min_size=1, max_size=30))
def test_with_one_slot_all_requesters_take_turns(requesters: list[int]):
    """Each task ends before the next starts, so only the last turns decide the order."""
    live = [task(number, requester) for number, requester in enumerate(requesters)]
    served: dict[NodeId, int] = {}
    turns: list[NodeId] = []
    while live:
        first = waiting_order(live, served)[0]
        others = {one.key.requester for one in live} - {first.key.requester}
        for other in others:
            since = turns[::-1].index(other) if other in turns else len(turns)
            assert turns[::-1][:since].count(first.key.requester) <= 1 or first.key.requester == other
        live.remove(first)
        turns.append(first.key.requester)
        served[first.key.requester] = len(turns)
