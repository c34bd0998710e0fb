"""The task runner in situations that are hard to reach from outside."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from mesh.base.crypto import SigningKey
from mesh.base.errors import OurFault
from mesh.base.names import TaskId, node_id
from node.base.config.run_settings import RunSettings
from node.base.messages.tasks import TaskSpec
from node.tasks.launcher.executor_handle import ExitStatus, has_executor, has_started, prepare_folder
from node.tasks.policy import Allow
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.events import CancelAsked, PolicyDecided
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.worker import runner
from node.tasks.worker.runner import exited_event
from tests.support.fakes.machines import Fleet, Machine
from tests.support.fakes.overlays import until

DEADLINE_S = 20
LAPTOP = node_id(SigningKey(b"laptop".ljust(32, b".")).public)


def worker(folder: Path, settings: RunSettings | None = None) -> Machine:
    """A machine that knows another machine of its owner, which is not running."""
    fleet = Fleet(folder)
    assert fleet.machine("laptop").node == LAPTOP
    return fleet.machine("mini", settings=settings)


def offered(runs: Tasks, number: int, *argv: bytes, tree: str | None = None) -> Task:
    key = Key(WORKED, LAPTOP, TaskId(bytes([number]) * 16), 1)
    return Task(key, runs.context.me, TaskSpec(1, argv or (b"true",), "", None, tree, 60), "offered", number)


async def admit(runs: Tasks, task: Task) -> Task:
    prepare_folder(runs.context.folder_of(task.key))
    return await runs.queue.admit(task, PolicyDecided(Allow(), b"", 0))


async def test_a_failed_checkout_fails_the_task_and_frees_the_slot(tmp_path: Path):
    with trio.fail_after(DEADLINE_S):
        async with worker(tmp_path, RunSettings(runs="mine", slots=1)).up() as works:
            bad = await admit(works, offered(works, 1, tree="ab" * 20))
            good = await admit(works, offered(works, 2))
            assert [bad.state, good.state] == ["starting", "accepted"]
            assert ((await works.wait_final(bad.key)).state, (await works.wait_final(good.key)).state) == (
                "failed",
                "done",
            )


async def test_an_executor_that_cannot_start_fails_only_its_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    async def fails(*_: object) -> None:
        await trio.lowlevel.checkpoint()
        raise OurFault("could not be started")

    with trio.fail_after(DEADLINE_S):
        async with worker(tmp_path).up() as works:
            with monkeypatch.context() as patch:
                patch.setattr(runner, "launch", fails)
                over = await works.wait_final((await admit(works, offered(works, 1))).key)
                assert (over.state, over.reason, over.exit_code) == ("failed", "our_fault", None)
            assert (await works.wait_final((await admit(works, offered(works, 2))).key)).state == "done"


@pytest.mark.parametrize("broken", ["build_job_spec", "enforce_budget"])
async def test_an_unforeseen_error_before_or_after_the_start_fails_only_its_task(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, broken: str, bugs: list[BaseException]
):
    async def fails_later(*_: object) -> None:
        await until(lambda: has_started(works.context.folder_of(task.key)))
        raise AttributeError("a secret")

    with trio.fail_after(DEADLINE_S):
        async with worker(tmp_path, RunSettings(runs="mine", slots=1)).up() as works:
            with monkeypatch.context() as patch:
                patch.setattr(runner, broken, fails_later if broken == "enforce_budget" else lambda *_, **__: "".secret)
                task = offered(works, 1, b"sleep", b"600")
                over = await works.wait_final((await admit(works, task)).key)
            assert (over.state, over.reason) == ("failed", "our_fault")
            assert "AttributeError" in over.detail
            assert "secret" not in over.detail
            await until(lambda: not has_executor(works.context.folder_of(task.key)))
            assert (await works.wait_final((await admit(works, offered(works, 2))).key)).state == "done"
    assert {type(bug) for bug in bugs} == {AttributeError}
    bugs.clear()


async def test_a_cancel_during_the_checkout_never_starts_the_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """While git runs, before there is an executor."""
    entered, go_on = trio.Event(), trio.Event()

    async def slow(*_: object) -> None:
        entered.set()
        await go_on.wait()

    monkeypatch.setattr(runner, "check_out", slow)
    with trio.fail_after(DEADLINE_S):
        async with worker(tmp_path).up() as works:
            task = await admit(works, offered(works, 1, b"touch", str(tmp_path / "ran").encode(), tree="ab" * 20))
            await entered.wait()
            await works.queue.advance(task.key, CancelAsked())
            go_on.set()
            over = await works.wait_final(task.key)
            assert (over.state, over.exit_code) == ("cancelled", 130)
    assert not (tmp_path / "ran").exists()


async def test_a_task_recorded_as_starting_without_an_executor_is_lost_after_a_crash(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The state "starting" is on disk, nothing runs, and the next run of the node starts nothing."""
    machine = worker(tmp_path)

    async def never(*_: object) -> None:
        await trio.sleep_forever()

    with trio.fail_after(DEADLINE_S):
        with monkeypatch.context() as patch:
            patch.setattr(runner, "launch", never)
            async with machine.up() as works:
                task = await admit(works, offered(works, 1, b"touch", str(tmp_path / "ran").encode()))
                await trio.testing.wait_all_tasks_blocked()
        async with machine.up() as works:
            assert (await works.wait_final(task.key)).state == "lost"
    assert not (tmp_path / "ran").exists()


async def test_accepted_tasks_start_after_a_restart(tmp_path: Path):
    machine = worker(tmp_path, RunSettings(runs="mine", slots=1))
    with trio.fail_after(DEADLINE_S):
        async with machine.up() as works:
            first = await admit(works, offered(works, 1, b"sleep", b"0.3"))
            second = await admit(works, offered(works, 2))
        async with machine.up() as works:
            assert (await works.wait_final(first.key)).state == "done"
            assert (await works.wait_final(second.key)).state == "done"
            while has_executor(works.context.folder_of(second.key)):  # noqa: ASYNC110 - a file lock wakes nobody
                await trio.sleep(0.005)


def test_further_events_are_added_to_the_detail():
    exit_ = ExitStatus("exited", 0, 0, 1, 2, 9, 3, 4, 5, 6)
    note = exited_event(exit_).note
    assert [
        word in note for word in ("5 processes it left", "6 processes could not", "3 bytes of output were lost")
    ] == [True] * 3
    assert "cut" not in note, "the requester may have all output that the worker no longer has"
    assert exited_event(ExitStatus("exited", 0, 0, 1, 2, 9, 0, 0, 0, 0)).note == ""


async def test_a_waiting_requester_gets_its_position_and_every_change_of_it(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, phone = fleet.machine("laptop"), fleet.machine("phone")
    mini = fleet.machine("mini", settings=RunSettings(runs="mine", slots=1))

    async def ask(asks: Tasks, name: str) -> Task:
        gate = f"while ! test -e {tmp_path}/{name}; do sleep 0.02; done"
        return (await asks.start(RunRequest(mini.node, ["sh", "-c", gate]))).task

    async def places(asks: Tasks, task: Task, seen_states: list[object]) -> None:
        async for seen in asks.watch(task.key):
            seen_states.append((seen.state, asks.json(seen)["ahead"]))

    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks, phone.up() as calls, mini.up() as works, trio.open_nursery() as nursery:
            first = await ask(asks, "first")
            await until(lambda: asks.task(first.text_id).state == "running")
            second = await ask(asks, "second")
            await until(lambda: asks.task(second.text_id).state == "accepted")  # Two offers can overtake each other.
            third = await ask(asks, "third")
            await until(lambda: asks.json(asks.task(third.text_id))["ahead"] == 2)
            seen_states: list[object] = []
            nursery.start_soon(places, asks, third, seen_states)
            other = await ask(calls, "other")
            await until(lambda: calls.json(calls.task(other.text_id))["ahead"] == 1)
            assert works.json(works.task(third.text_id))["ahead"] == 3, (
                "the phone's one goes before the laptop's second"
            )
            await until(lambda: ("accepted", 3) in seen_states)
            for name in ("first", "other", "second", "third"):
                (tmp_path / name).touch()
            await asks.wait_final(third.key)
            await until(lambda: seen_states[-1] == ("done", None))
            assert ("accepted", 1) in seen_states or ("accepted", 2) in seen_states, (
                "the requester learns that its task moved up"
            )
            starts = [works.task(task.text_id).started_ms or 0 for task in (first, other, second, third)]
            assert starts == sorted(starts)
