"""When an action gets a slot, and when the task of an unreachable machine is given up."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.base.messages.steps import StepSpec
from node.base.messages.tasks import KIND_RUN, TASK_MESSAGES, AskCapacity, Capacity
from node.jobs.state.actions import Placement, RunCommand
from node.jobs.work.choose_machine import COMMAND, Slot
from node.jobs.work.placer import Demand, Placer
from node.jobs.work.ports import JobSite
from node.jobs.work.run import ActionRun, Shared
from node.jobs.work.work import Work
from node.tasks.state.lease import LEASE_SLACK_S
from node.tasks.state.task import Task
from tests.support.fakes.desk import Desk, open_desk
from tests.support.fakes.trees import make_repository

ONE_SLOT = Capacity("allow", "", "linux", slots=1, platform="linux-x86_64")
FULL = "waits for a free slot"
STEP = {"step": StepSpec("job"), "partition_s": 100}


def demand(on: str = "mini", *, is_begun: bool = False) -> Demand:
    return Demand(AskCapacity(KIND_RUN, None, 60, step=StepSpec("job", is_begun=is_begun)), COMMAND, Placement(on))


def open_placer(desk: Desk, nursery: trio.Nursery, capacity: Capacity = ONE_SLOT, alone: str = "") -> Placer:
    for machine in (desk.mini, desk.bens):
        desk.reply(machine, TASK_MESSAGES.encode(capacity))
    return Placer(desk.tasks, nursery, lambda: alone)


async def try_take(placer: Placer, wanted: Demand) -> Slot | str:
    """Take a slot; returns the reason if the action would have to wait, or gets none."""

    def stop_waiting(why: str) -> None:
        told.append(why)
        scope.cancel()

    told: list[str] = []
    with trio.CancelScope() as scope:
        found = await placer.take(replace(wanted, tell=stop_waiting))
        return found if isinstance(found, Slot) else found.why
    return told[0]


def action_run(desk: Desk, placer: Placer | None, given_up: list[Task]) -> ActionRun:
    shared = Shared(desk.tasks, placer, None, int, given_up.append)
    action = RunCommand(id="job/a/1", step="a", commit="base", command="make")
    return ActionRun(shared, JobSite("job", Path("/shop")), action, None, lambda: None)


async def test_a_slot_is_given_to_one_action_until_it_is_released(tmp_path, nursery):
    async with open_desk(tmp_path) as desk:
        placer = open_placer(desk, nursery)
        slot = await try_take(placer, demand())
        assert await try_take(placer, demand()) == FULL
        placer.release(demand(), slot)
        assert await try_take(placer, demand()) == slot


async def test_a_slot_that_other_work_fills_is_not_given(tmp_path, nursery):
    async with open_desk(tmp_path) as desk:
        placer = open_placer(desk, nursery, replace(ONE_SLOT, busy=1))
        assert await try_take(placer, demand()) == FULL


async def test_a_task_from_before_a_restart_keeps_its_slot(tmp_path, nursery):
    async with open_desk(tmp_path) as desk, trio.open_nursery() as following:
        placer = open_placer(desk, nursery)
        following.start_soon(action_run(desk, placer, [])._resume, await desk.add("running", spec=STEP), 0)
        await wait_all_tasks_blocked()
        found = await try_take(placer, demand())
        following.cancel_scope.cancel()
    assert found == FULL


async def test_while_no_new_work_may_start_only_begun_work_gets_a_slot(tmp_path, nursery):
    async with open_desk(tmp_path) as desk:
        placer = open_placer(desk, nursery, alone="nobody watches")
        assert await try_take(placer, demand()) == "nobody watches"
        assert isinstance(await try_take(placer, demand(is_begun=True)), Slot)


async def test_no_slot_is_taken_on_another_persons_machine_or_one_that_has_refused(tmp_path, nursery):
    async with open_desk(tmp_path) as desk:
        placer = open_placer(desk, nursery)
        assert "no machine of yours" in await try_take(placer, demand("bens"))
        assert "mini (denied)" in await try_take(placer, replace(demand(), excluded={desk.mini.node: "denied"}))


async def test_after_a_denial_the_waiting_actions_of_its_job_do_not_ask_there(tmp_path, nursery):
    async def wait_for_slot() -> None:
        found.append(await placer.take(demand()))

    found = []
    async with open_desk(tmp_path) as desk, trio.open_nursery() as waiting:
        placer = open_placer(desk, nursery, replace(ONE_SLOT, verdict="ask"))
        slot = await try_take(placer, demand())
        waiting.start_soon(wait_for_slot)
        await wait_all_tasks_blocked()
        placer.note_denied(demand(), desk.mini.node, "denied")
        placer.release(demand(), slot)
    assert [one.why for one in found] == ["no machine fits: mini (denied)"]


@pytest.mark.parametrize(
    ("state", "is_here", "unreachable_s"),
    [("running", False, 100 + LEASE_SLACK_S - 1), ("queued", False, 9_999), ("running", True, 9_999)],
    ids=["within the lease", "never sent", "on this machine"],
)
async def test_a_step_is_not_given_up_while_its_task_may_run_or_report(
    tmp_path, monkeypatch, state, is_here, unreachable_s
):
    async with open_desk(tmp_path) as desk:
        monkeypatch.setattr(desk.tasks.tracker, "unreachable_s", lambda _: unreachable_s)
        task = await desk.add(state, spec=STEP, worker=(desk.laptop if is_here else desk.mini).node)
        given_up = []
        await action_run(desk, None, given_up)._keep_lease(task)
        assert (desk.stored(task).state, given_up) == (state, [])


async def test_after_its_lease_a_task_is_lost_and_is_ended_when_its_machine_is_back(tmp_path, nursery, monkeypatch):
    async with open_desk(tmp_path) as desk:
        monkeypatch.setattr(desk.tasks.tracker, "unreachable_s", lambda _: 100 + LEASE_SLACK_S)
        task = await desk.add("running", spec=STEP)
        given_up = []
        with trio.fail_after(10):
            await action_run(desk, open_placer(desk, nursery), given_up)._resume(task, 0)
        assert (desk.stored(task).state, [one.key for one in given_up]) == ("lost", [task.key])


@pytest.mark.parametrize(("verdict", "has_auto_setup"), [("ask", False), ("allow", True)])
async def test_a_listed_machine_says_whether_it_asks_and_whether_it_installs_dependencies(
    tmp_path, nursery, verdict, has_auto_setup
):
    top = make_repository(tmp_path / "shop", {"a": "first\n"})
    async with open_desk(tmp_path) as desk:
        desk.reply(desk.mini, TASK_MESSAGES.encode(replace(ONE_SLOT, verdict=verdict, has_auto_setup=has_auto_setup)))
        work = Work(desk.tasks, nursery, lambda: None, lambda: None)
        [mini] = [one for one in await work.machines(top) if one.name == "mini"]
    assert (mini.asks, mini.has_auto_setup) == (verdict == "ask", has_auto_setup)
