"""When the queue starts a task, and when never: after a restart, without its right, or a second time."""

from __future__ import annotations

import os
from functools import partial

import pytest

from node.tasks.state.events import CancelAsked, PersonDecided, SlotFree
from node.tasks.state.start_conditions import Wait
from node.tasks.worker.liveness import end_expelled, end_unreachable
from node.tasks.worker.receive_env import end_without_variables
from tests.support.fakes.worker import Worker


@pytest.mark.parametrize("state", ["starting", "running"])
async def test_a_task_that_may_have_started_before_a_restart_never_starts_again(worker: Worker, state: str):
    task = await worker.record(worker.task(state=state))
    async with worker.running():
        ended = await worker.ended(task.key)
    assert (ended.state, worker.started) == ("lost", [])


async def test_a_start_is_on_disk_before_its_executor_exists_and_happens_once(worker: Worker):
    task = await worker.record(worker.task(state="accepted"))
    states = []
    worker.command = lambda folder: states.append(worker.now(task).state)
    async with worker.running():
        assert (await worker.ended(task.key)).state == "done"
    assert states == ["starting"]
    for state in ("starting", "running", "done"):
        started = await worker.record(worker.task(state=state))
        step = await worker.queue.advance(started.key, SlotFree())
        assert (step.actions, worker.now(started)) == ((), started)


async def test_no_more_tasks_start_than_there_are_slots_and_none_against_a_brake(worker: Worker):
    worker.set(slots=1)
    first, second, third = [await worker.record(worker.task(state="asking")) for _ in range(3)]
    for task in (first, second):
        await worker.queue.advance(task.key, PersonDecided(True))
    assert [worker.now(task).state for task in (first, second)] == ["starting", "accepted"]
    worker.set(slots=9)
    worker.context.brakes.at_start.append(lambda task: Wait("limit", "it is reached"))
    await worker.queue.advance(third.key, PersonDecided(True))
    assert [worker.now(task).state for task in (second, third)] == ["accepted", "accepted"]


@pytest.mark.parametrize("runs", ["off", "ask"])
async def test_a_task_whose_machine_lost_its_right_while_it_waited_does_not_start(worker: Worker, runs: str):
    task = await worker.record(worker.task(state="accepted"))
    worker.set(runs=runs)
    async with worker.running():
        ended = await worker.ended(task.key)
    assert (ended.state, ended.reason, worker.started) == ("failed", "policy", [])


async def test_a_request_waits_for_a_person_and_is_refused_when_its_time_is_over(worker: Worker):
    worker.set(runs="ask")
    later_ms = worker.context.now_ms() + 60_000
    waiting = await worker.record(worker.task(state="asking"), request=b"w" * 16, until_ms=later_ms)
    late = await worker.record(worker.task(state="asking"), request=b"l" * 16, until_ms=1)
    async with worker.running():
        assert (await worker.ended(late.key)).reason == "unanswered"
        async with worker.context.locks.hold(waiting.key):
            assert worker.now(waiting).state == "asking"


async def test_the_variables_of_a_task_that_never_starts_are_forgotten(worker: Worker):
    task = await worker.record(worker.task(state="accepted", env=("TOKEN",)))
    worker.context.env_values.put(task.key, {"TOKEN": b"secret"})
    await worker.queue.advance(task.key, CancelAsked())
    assert worker.context.env_values.size_bytes == 0


async def test_a_waiting_task_whose_variables_a_restart_has_lost_fails(worker: Worker):
    task = await worker.record(worker.task(state="accepted", env=("TOKEN",)))
    await end_without_variables(worker.context, worker.queue)
    assert worker.now(task).reason == "env_lost"


async def test_the_requests_of_an_expelled_machine_end_and_no_others(worker: Worker):
    worker.set(runs="ask")
    until_ms = worker.context.now_ms() + 60_000
    kept, void = [
        await worker.record(worker.task(sender, "asking"), request=os.urandom(16), until_ms=until_ms)
        for sender in (worker.tablet, worker.laptop)
    ]
    worker.laptop.state = "expelled"
    async with worker.running(partial(end_expelled, worker.context, worker.queue)):
        assert (await worker.ended(void.key)).state == "cancelled"
        async with worker.context.locks.hold(kept.key):
            assert worker.now(kept).state == "asking"


async def test_a_task_outlasts_its_requesters_absence_unless_it_has_a_limit_for_that(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr("node.tasks.state.lease.LastSeen.unreachable_s", lambda *_: 100)
    worker.set(runs="ask")
    until_ms = worker.context.now_ms() + 60_000
    *kept, limited = [
        await worker.record(worker.task(state="asking", partition_s=wait_s), request=os.urandom(16), until_ms=until_ms)
        for wait_s in (0, 101, 100)
    ]
    async with worker.running(partial(end_unreachable, worker.context, worker.queue)):
        assert (await worker.ended(limited.key)).reason == "partition"
        for task in kept:
            async with worker.context.locks.hold(task.key):
                assert worker.now(task).state == "asking"
