"""Brakes at a task's start and at its offer."""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import replace

import trio

from mesh.base.db import Database
from mesh.base.errors import OurFault
from mesh.base.names import NodeId, TaskId
from node.base.config.run_settings import RunSettings
from node.base.messages.hold import FLEET, Hold
from node.base.messages.tasks import TaskSpec
from node.base.messages.terminals import TerminalSpec
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.holds import put_holds
from node.tasks.state.start_conditions import NODE_STARTING, UNREADABLE, StartConditions, Wait, wait_for_hold
from node.tasks.state.store import SCHEMA, TaskStore
from node.tasks.state.task import WORKED, Key, Task
from tests.support.fakes.machines import FAST, Fleet

HOLD = Hold(bytes(8), 1, FLEET, "", "secret plans", "laptop", 1)
TASK = Task(
    Key(WORKED, NodeId(bytes(16)), TaskId(bytes(16)), 1),
    NodeId(bytes(16)),
    TaskSpec(1, (b"true",), "", None, None, 60),
    "starting",
    1,
)
TERMINAL = replace(TASK, spec=replace(TASK.spec, terminal=TerminalSpec("shell")))


async def waits(runs: Tasks, key: Key, reason: str) -> Task:
    async with aclosing(runs.watch(key)) as states:
        async for task in states:
            if task.reason == reason:
                return task
    raise AssertionError(f"it ended as {task.state}: {task.detail}")


async def test_a_hold_that_is_committed_just_before_keeps_the_start_out_of_the_store(tmp_path):
    database = Database(tmp_path / "tasks.db", SCHEMA)
    store = TaskStore(database)
    assert store.hold_on("") is None
    database.write_now(lambda connection: put_holds(connection, [HOLD], (), 1))
    assert await store.put_starting(TASK) == HOLD
    assert await store.put_starting(replace(TERMINAL, agent_depth=1)) == HOLD
    assert store.get(TASK.key) is None
    assert await store.put_starting(TERMINAL) is None
    database.close()


async def test_nothing_starts_before_the_brakes_are_added_or_when_one_fails():
    def broken(task: Task) -> Wait:
        raise OurFault("/home/ana/tasks.db cannot be read")

    brakes = StartConditions()
    assert (brakes.ask([], TASK), brakes.ask([broken], TERMINAL)) == (NODE_STARTING, None)
    brakes.set_ready()
    for name in ("hold", "quota", "limit"):
        assert brakes.ask([], TASK) == NODE_STARTING
        brakes.fill(name, lambda task: None)
    wait = brakes.ask([broken], TASK)
    assert (wait.reason, "/home" in wait.detail, brakes.ask([], TASK)) == (UNREADABLE, False, None)


def test_another_person_does_not_learn_the_reason():
    assert ["secret plans" in wait_for_hold(HOLD, mine=mine).detail for mine in (True, False)] == [True, False]


async def test_a_braked_task_says_why_takes_no_slot_and_is_not_given_up(tmp_path):
    fleet = Fleet(tmp_path)
    laptop, mini = (
        fleet.machine("laptop", times=replace(FAST, reach_s=0.01)),
        fleet.machine("mini", settings=RunSettings(runs="mine", slots=1)),
    )
    with trio.fail_after(120):
        async with laptop.up() as here, mini.up() as there:
            there.context.brakes.at_start.append(
                lambda task: Wait("quota", "used up") if task.spec.argv == (b"false",) else None
            )
            here.context.brakes.at_offer.append(
                lambda task: Wait("hold", "held") if task.spec.argv == (b"echo",) else None
            )
            braked, unsent, free = [
                (await here.start(RunRequest(mini.node, [name], tree=False))).task.key
                for name in ("false", "echo", "true")
            ]
            assert (await here.wait_final(free)).state == "done"
            assert (await waits(here, braked, "quota")).state == "accepted"
            await waits(here, unsent, "hold")
            assert len(there.listed()) == 2
            for brakes in (here.context.brakes, there.context.brakes):
                brakes.at_start, brakes.at_offer = [], []
                brakes.look_again()
            assert [(await here.wait_final(key)).exit_code for key in (braked, unsent)] == [1, 0]
