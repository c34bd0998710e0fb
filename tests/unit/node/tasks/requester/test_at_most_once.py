"""A task that may have started is neither moved, retried nor dealt again, and one that has ended is not sent."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Unreachable
from node.base.messages.access import Access
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.steps import StepSpec
from node.base.messages.tasks import ATTEMPT_MAX, KIND_INPUT, STATES, TASK_MESSAGES, Capacity, TaskReport, TaskUnknown
from node.base.messages.terminals import TerminalSpec
from node.base.messages.transfer import WantPack
from node.tasks.requester.mover import MOVES_MAX, TaskMover
from node.tasks.requester.request import RunRequest
from node.tasks.requester.resume import FollowUp
from node.tasks.several.dispatcher import _Dispatcher
from node.tasks.state.events import OfferRefused, WithdrawAsked, WorkerReported
from node.tasks.state.state_machine import apply_worker_event
from node.tasks.state.task import WITHDRAWN, WORKED, AnyMachine, Task
from tests.support.fakes.desk import AGENT, Desk, call, open_desk, refused

IDLE = TASK_MESSAGES.encode(Capacity("allow", "", slots=2))
ANY = AnyMachine()


def let_tasks_move(desk: Desk) -> None:
    desk.context.ends.with_successor = TaskMover(desk.context, desk.tasks.placement, desk.tasks.tracker).with_successor
    desk.reply(desk.box, IDLE)


def workers_of(desk: Desk, task: Task) -> list[str]:
    return [desk.tasks.machine_name(attempt.worker) for attempt in desk.context.store.attempts(task.key)]


async def after_end(desk: Desk, state: str, reason: str, started_ms: int | None = None, **fields: object) -> list[str]:
    """End a task for any machine by its worker's report, and list the machines of its attempts."""
    task = await desk.add("accepted", **{"any_machine": ANY, **fields})
    report = TaskReport(task.key.task, 1, STATES.index(state), None, reason, "", started_ms, 2, 0, ())
    await desk.context.advance_requested(task.key, WorkerReported(report, 0, None))
    return workers_of(desk, task)


async def test_a_task_that_has_started_or_may_have_is_never_moved(tmp_path):
    async with open_desk(tmp_path) as desk:
        let_tasks_move(desk)
        assert await after_end(desk, "cancelled", WITHDRAWN) == ["mini", "box"]
        assert await after_end(desk, "cancelled", WITHDRAWN, started_ms=1) == ["mini"]
        assert await after_end(desk, "failed", "not_found", started_ms=1) == ["mini"]
        assert await after_end(desk, "lost", "expelled") == ["mini"]


async def test_a_task_moves_neither_against_a_person_nor_to_a_machine_without_a_yes(tmp_path):
    async with open_desk(tmp_path) as desk:
        let_tasks_move(desk)
        desk.reply(desk.bens, TASK_MESSAGES.encode(Capacity("allow", "", slots=9, has_mirror=True)))
        assert await after_end(desk, "refused", "queue_full") == ["mini", "box"]
        assert await after_end(desk, "refused", "denied") == ["mini"]
        assert await after_end(desk, "refused", "queue_full", cancel_asked=True) == ["mini"]
        for terms in (AnyMachine(moves=MOVES_MAX), AnyMachine(only=(desk.mini.node,))):
            assert await after_end(desk, "refused", "queue_full", any_machine=terms) == ["mini"]


async def test_any_never_chooses_another_persons_machine(tmp_path):
    async with open_desk(tmp_path) as desk:
        desk.reply(desk.bens, IDLE)
        with refused("no_machine"):
            await desk.tasks.placement.pick(None, None, ())


async def test_a_worker_gives_back_only_a_task_that_waits(tmp_path):
    async with open_desk(tmp_path) as desk:
        waiting = await desk.add("accepted", side=WORKED)
    assert apply_worker_event(waiting, WithdrawAsked(), 1).task.reason == WITHDRAWN
    for begun in (replace(waiting, state="starting"), replace(waiting, state="running")):
        assert apply_worker_event(begun, WithdrawAsked(), 1).task == begun


async def test_a_task_that_was_offered_to_a_removed_machine_is_lost_and_not_moved(tmp_path):
    async with open_desk(tmp_path) as desk, trio.open_nursery() as nursery:
        let_tasks_move(desk)
        task = await desk.add("offered", any_machine=ANY)
        desk.mini.state = "expelled"
        nursery.start_soon(desk.tasks.tracker._end_expelled_workers)
        with trio.fail_after(10):
            assert (await desk.tasks.wait_final(task.key)).state == "lost"
        assert workers_of(desk, task) == ["mini"]
        nursery.cancel_scope.cancel()


async def test_a_task_that_its_worker_has_forgotten_may_have_run(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("offered")
        desk.reply(desk.mini, TASK_MESSAGES.encode(TaskUnknown(task.key.task, 1)))
        await desk.tasks.tracker.send_cancel(task)
        assert desk.stored(task).state == "lost"


async def test_an_offer_that_may_have_arrived_never_counts_as_unsent_again(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("queued")
        task = replace(task, state="offered", offer=desk.tasks.tracker.signed_offer(task))
        await desk.context.store.put(task)
        with pytest.raises(Unreachable):
            await desk.tasks.tracker._send_offer(task)
        assert desk.stored(task).state == "offered"


async def test_a_task_that_was_cancelled_meanwhile_is_not_offered(tmp_path):
    async with open_desk(tmp_path) as desk:
        opened, task = desk.reply(desk.mini), await desk.add("queued")
        await desk.tasks.cancel(task.key)
        await desk.tasks.tracker._send_offer(task)
        assert opened == []


async def test_a_retry_is_refused_if_the_task_could_run_twice_or_not_as_before(tmp_path):
    async with open_desk(tmp_path) as desk:
        retried = await desk.add("failed")
        await desk.tasks.retry(retried.key)
        for task, reason in (
            (retried, "not_over"),
            (await desk.add("running"), "not_over"),
            (await desk.add("failed", attempt=ATTEMPT_MAX), "limit"),
            (await desk.add("failed", spec={"step": StepSpec("job")}), "job"),
            (await desk.add("failed", spec={"terminal": TerminalSpec("shell")}), "terminal"),
            (await desk.add("failed", spec={"kind": KIND_INPUT}), "no_input"),
            (await desk.add("failed", spec={"env": ("TOKEN",)}), "no_env"),
        ):
            with refused(reason):
                await desk.tasks.retry(task.key)


async def test_a_retry_after_the_lease_ends_the_attempt_before(tmp_path, monkeypatch):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", spec={"partition_s": 100})
        monkeypatch.setattr(desk.tasks.tracker, "unreachable_s", lambda key: 101)
        with refused("not_over"):
            await desk.tasks.retry(task.key)
        monkeypatch.setattr(desk.tasks.tracker, "unreachable_s", lambda key: 200)
        await desk.tasks.retry(task.key)
        assert [attempt.state for attempt in desk.context.store.attempts(task.key)] == ["lost", "queued"]


async def test_the_retry_of_a_cancelled_task_is_not_cancelled_too(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("cancelled", cancel_asked=True)
        again = desk.stored(await desk.tasks.retry(task.key))
        assert (again.key.attempt, again.state, again.cancel_asked) == (2, "queued", False)


async def test_a_conversation_goes_on_once_and_an_agent_gains_no_right_by_it(tmp_path):
    async with open_desk(tmp_path) as desk:
        spec = {"agent": AgentSpec("claude", "go", rules=("Bash",)), "access": Access(auto=True)}
        task = await desk.add(spec=spec, agent=AgentReport(session="s"))
        for later in (
            await desk.tasks.say(task, FollowUp("more", calling_agent=AGENT)),
            await desk.tasks.retry((await desk.add(spec=spec)).key, calling_agent=AGENT),
        ):
            assert (later.spec.agent.rules, later.spec.access.auto) == ((), False)
        with refused("not_over"):
            await desk.tasks.say(task, FollowUp("more"))
        step = await desk.add(spec={**spec, "step": StepSpec("job")}, agent=AgentReport(session="s"))
        with refused("job"):
            await desk.tasks.say(step, FollowUp("more"))


async def test_a_part_is_dealt_again_only_if_it_has_not_run(tmp_path):
    async with open_desk(tmp_path) as desk:
        request = RunRequest(desk.mini.node, ["true"], shard=(1, 1))
        for state, started_ms, waiting in (("refused", None, [0]), ("lost", None, []), ("failed", 1, [])):
            post, _events = trio.open_memory_channel(9)
            series = SimpleNamespace(note_start=lambda draft: None)
            dispatcher = _Dispatcher(desk.handlers, call("run"), series, request, post)
            dispatcher.add_lane("mini", SimpleNamespace(request=request))
            [lane] = dispatcher._schedule.deal(0)
            await dispatcher._settle(lane, await desk.add(state, started_ms=started_ms), {})
            assert dispatcher._schedule.waiting == waiting


async def test_the_inbox_sends_again_only_a_persons_tasks_that_never_started(tmp_path):
    async with open_desk(tmp_path) as desk:
        tasks = [await desk.add("failed"), await desk.add("lost"), await desk.add("failed", agent_depth=1)]
        await desk.progress.given_up._settle(tasks, "retry", "")
        assert [len(workers_of(desk, task)) for task in tasks] == [2, 1, 1]


async def test_the_tree_of_a_task_that_was_cancelled_meanwhile_is_not_completed(tmp_path):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("queued", spec={"tree": "aa" * 20})
        (desk.folder(task) / "sent").mkdir()
        await desk.tasks.cancel(task.key)
        channel, sent = trio.open_memory_channel[bytes](9)
        await desk.tasks.tracker._send_tree(channel, task, WantPack((b"\xaa" * 20,)), b"an offer")
        assert sent.statistics().current_buffer_used == 0


async def test_a_cancel_follows_a_task_that_has_just_moved(tmp_path):
    async with open_desk(tmp_path) as desk:
        let_tasks_move(desk)
        task = await desk.add("offered", any_machine=ANY)
        await desk.context.advance_requested(task.key, OfferRefused("queue_full", ""))
        assert (await desk.tasks.cancel(task.key)).state == "cancelled"


@pytest.mark.parametrize(
    ("partition_s", "unreachable_s", "state"), [(100, 101, "running"), (100, 200, "lost"), (0, 9_999, "running")]
)
async def test_an_unreachable_task_is_lost_only_after_its_worker_has_ended_it(
    tmp_path, monkeypatch, partition_s, unreachable_s, state
):
    async with open_desk(tmp_path) as desk:
        task = await desk.add("running", spec={"partition_s": partition_s})
        monkeypatch.setattr(desk.tasks.tracker, "unreachable_s", lambda key: unreachable_s)
        await desk.tasks.tracker._after_fault(task.key, Unreachable("no link"))
        assert desk.stored(task).state == state


@pytest.mark.parametrize(
    ("capacity", "is_covered", "is_taken_back"),
    [
        (Capacity("allow", "", slots=1), True, True),
        (Capacity("allow", "", slots=1), False, False),
        (Capacity("allow", "", slots=1, busy=1), True, False),
        (Capacity("ask", "", slots=1), True, False),
    ],
    ids=["free", "without a yes", "full", "asks"],
)
async def test_a_waiting_task_is_taken_back_only_for_a_machine_that_may_start_it_at_once(
    tmp_path, capacity, is_covered, is_taken_back
):
    async def withdraw(task: Task) -> None:
        withdrawn.append(task.key)

    withdrawn = []
    async with open_desk(tmp_path) as desk:
        desk.reply(desk.mini)
        desk.reply(desk.box, TASK_MESSAGES.encode(capacity))
        task = await desk.add("accepted", any_machine=ANY if is_covered else AnyMachine(only=(desk.mini.node,)))
        mover = TaskMover(desk.context, desk.tasks.placement, SimpleNamespace(withdraw=withdraw))
        await mover._fill_slots(desk.context.directory.member(desk.box.node), [task])
    assert withdrawn == [task.key] * is_taken_back
