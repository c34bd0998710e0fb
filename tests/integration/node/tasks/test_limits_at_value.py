"""Limits on the number of tasks, channels and inbox items, each at its real value."""

from __future__ import annotations

from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path

import pytest
import trio
import trio.testing

from mesh.base.errors import Refused
from mesh.base.names import TaskId
from node.base.messages.tasks import TASK_MESSAGES, FollowStates, OutputReady, WaitingBody
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_OFFER, PURPOSE_STATES
from node.hooks import kept_requests
from node.inbox.inbox import INBOX_MAX
from node.tasks.requester.mover import LACKING_MAX, MOVES_MAX
from node.tasks.requester.request import RunRequest
from node.tasks.requester.submit import REQUESTED_MAX
from node.tasks.requester.tracker import OUTPUTS_MAX
from node.tasks.state.task import Task, exit_code_of
from tests.integration.node.tasks.requester.test_tracker import Script, report
from tests.process.tasks.test_task_system import pair, until
from tests.support.fakes.channels import TASK_PURPOSES
from tests.support.fakes.machines import Fleet


async def attempts_on_five_workers(tmp_path: Path, program: str) -> list[Task]:
    fleet = Fleet(tmp_path)
    laptop, workers = fleet.machine("laptop"), [fleet.machine(f"w{number}") for number in range(5)]
    with trio.fail_after(60):
        async with AsyncExitStack() as stack:
            asks, *_ = [await stack.enter_async_context(machine.up()) for machine in (laptop, *workers)]
            key = (await asks.start(RunRequest(workers[0].node, [program], where=()))).task.key
            while (await asks.wait_final(key)).has_moved:
                key = key.next_attempt
            return asks.context.store.attempts(key)


async def test_a_program_is_looked_for_on_three_workers(tmp_path: Path):
    attempts = await attempts_on_five_workers(tmp_path, "no-such-program")
    assert len({task.worker for task in attempts}) == len(attempts) == LACKING_MAX == 3
    assert exit_code_of(attempts[-1]) == 127


async def test_a_refused_task_moves_three_times(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("node.tasks.worker.server.reached_limit", lambda *_: ("queue_full", "no room"))
    attempts = await attempts_on_five_workers(tmp_path, "true")
    assert [task.state for task in attempts] == ["refused"] * (1 + MOVES_MAX)


async def test_unfinished_tasks_of_a_requester(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    request = RunRequest(mini.node, ["true"], detach=True)
    async with laptop.up() as asks:
        first = (await asks.start(request)).task
        keys = [replace(first.key, task=TaskId(number.to_bytes(16))) for number in range(REQUESTED_MAX - 2)]
        await asks.context.store.put(*(replace(first, key=key) for key in keys))
        await asks.start(request)
        with pytest.raises(Refused, match=f"{REQUESTED_MAX} unfinished tasks"):
            await asks.start(request)


async def test_channels_for_output_to_one_worker(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    channels = fleet.network.join(mini.node)
    inbox, states = channels.incoming(TASK_PURPOSES), channels.incoming(PURPOSE_STATES.numbers)
    with trio.fail_after(60):
        async with laptop.up() as asks:
            script, shared = Script(laptop, mini, asks, inbox), None
            for _ in range(OUTPUTS_MAX + 2):
                await script.reply(PURPOSE_OFFER.number, report(await script.start(), "accepted"))
                shared = shared or (await states.receive()).channel
                await receive_message(shared)
            for task in asks.listed():
                await shared.send(TASK_MESSAGES.encode(OutputReady(task.key.task, 1)))
            await until(lambda: inbox.statistics().current_buffer_used >= OUTPUTS_MAX)
            await trio.testing.wait_all_tasks_blocked()
            assert inbox.statistics().current_buffer_used == OUTPUTS_MAX


async def test_a_requester_has_one_shared_channel(tmp_path: Path):
    async with pair(tmp_path) as two:
        request = TASK_MESSAGES.encode(FollowStates())
        first = await two.asks.context.channels.open_channel(two.mini.node, PURPOSE_STATES.number, request)
        await trio.testing.wait_all_tasks_blocked()
        await two.asks.context.channels.open_channel(two.mini.node, PURPOSE_STATES.number, request)
        assert await first.receive() is None


async def test_the_inbox_lists_its_oldest_items(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    bodies = [
        WaitingBody("problem", since_ms.to_bytes(16), None, None, None, "what", "", True, bytes(32), since_ms)
        for since_ms in reversed(range(INBOX_MAX + 1))
    ]
    async with Fleet(tmp_path).machine("laptop").up() as tasks:
        with monkeypatch.context() as patch:
            patch.setattr(tasks.inbox, "_own", lambda: bodies)
            assert [item.body.since_ms for item in tasks.inbox.items()] == list(range(INBOX_MAX))


def test_denied_calls_that_are_kept_for_the_inbox(tmp_path: Path):
    for number in range(kept_requests.KEPT_MAX + 1):
        call = {"agent": "claude", "session": "s", "cwd": "/", "tool": "Bash", "tool_input": {"command": str(number)}}
        kept_requests.keep_request(str(tmp_path), call)
    assert len(list(tmp_path.rglob("*.json"))) == kept_requests.KEPT_MAX
