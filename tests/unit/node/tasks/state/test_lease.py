"""Tests of leases: the shorter time applies, and the clock also runs while the machine sleeps."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from mesh.base.names import NodeId, TaskId
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import PARTITION_S_MAX, Hop, TaskSpec
from node.tasks.state.lease import DAY_MS, LEASE_S, LEASE_SLACK_S, LastSeen, is_given_up, lease_is_over, partition_s
from node.tasks.state.task import REQUESTED, Key, Task

WAITS = st.integers(1, PARTITION_S_MAX)


def spec(wait_s: int = 0) -> TaskSpec:
    return TaskSpec(1, (b"true",), "", None, None, 60, partition_s=wait_s)


@settings(max_examples=40)
@given(WAITS, WAITS)
def test_the_shorter_of_two_times_applies_and_without_any_the_task_continues(theirs: int, ours: int):
    kills = RunSettings(partition="kill", partition_wait_s=ours)
    assert partition_s(spec(), RunSettings(partition_wait_s=ours)) == 0
    assert partition_s(spec(theirs), RunSettings()) == theirs
    assert partition_s(spec(), kills) == ours
    assert partition_s(spec(theirs), kills) == min(theirs, ours)


@settings(max_examples=40)
@given(st.integers(0, PARTITION_S_MAX), st.floats(0, 2 * PARTITION_S_MAX))
def test_a_requesters_lease_outlasts_the_workers(wait_s: int, unreachable_s: float):
    """When the lease expires at the requester, a worker that was unreachable for as long has already ended the
    task.
    """
    if lease_is_over(spec(wait_s), unreachable_s):
        assert unreachable_s >= (wait_s or LEASE_S) + LEASE_SLACK_S
    else:
        assert unreachable_s < (wait_s or LEASE_S) + LEASE_SLACK_S


def test_unreachable_time_counts_from_the_last_contact_or_the_first_query():
    last_seen: LastSeen[str] = LastSeen()
    assert last_seen.unreachable_s("mini", 100.0) == 0
    assert last_seen.unreachable_s("mini", 107.5) == 7.5
    last_seen.seen("mini", 110.0)
    assert last_seen.unreachable_s("mini", 111.0) == 1.0
    assert last_seen.unreachable_s("mini", 109.0) == 0, "never less than nothing"
    last_seen.seen("tower", 110.0)
    last_seen.keep_only({"tower"})
    assert last_seen.unreachable_s("mini", 200.0) == 0, "forgotten, it counts as heard now"
    assert last_seen.unreachable_s("tower", 200.0) == 90.0
    last_seen.forget("tower")
    last_seen.forget("nobody")
    assert last_seen.unreachable_s("tower", 300.0) == 0


def test_a_task_is_given_up_once_its_worker_has_deleted_it():
    key = Key(REQUESTED, NodeId(b"q" * 16), TaskId(b"t" * 16), 1)
    task = Task(key, NodeId(b"w" * 16), spec(), "running", 0, hops=(Hop(0, 0), Hop(5, 1_000)))
    last_ms = 1_000 + 60_000 + 7 * DAY_MS
    assert not is_given_up(task, 7, last_ms - 1)
    assert is_given_up(task, 7, last_ms)


def test_the_days_under_a_hold_do_not_count_while_the_worker_is_heard():
    key = Key(REQUESTED, NodeId(b"q" * 16), TaskId(b"t" * 16), 1)
    held = Task(key, NodeId(b"w" * 16), spec(), "accepted", 0, reason="hold")
    assert not is_given_up(held, 7, 30 * DAY_MS, unreachable_s=5)
    assert is_given_up(held, 7, 30 * DAY_MS, unreachable_s=8 * 86_400)
