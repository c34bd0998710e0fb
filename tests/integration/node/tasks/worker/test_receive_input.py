"""Tests of received input: only the machine that requested a task can send any, and only to a task that takes it."""

from __future__ import annotations

from pathlib import Path

import trio

from node.base.messages.tasks import TASK_MESSAGES, Input
from node.base.peers.purposes import PURPOSE_INPUT
from node.tasks.requester.request import RunRequest
from tests.integration.node.tasks.worker.test_server import Rogue
from tests.support.fakes.machines import Fleet


async def test_input_for_other_tasks_is_refused(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini, other = (fleet.machine(name) for name in ("laptop", "mini", "other"))
    with trio.fail_after(30):
        async with laptop.up() as asks, mini.up() as works:
            task = (await asks.start(RunRequest(mini.node, ["cat"], takes_input=True))).task
            plain = (await asks.start(RunRequest(mini.node, ["sleep", "9"]))).task
            rogue = Rogue(other, mini, works)
            for key in (task.key, plain.key):
                channel = await rogue.open(PURPOSE_INPUT.number, TASK_MESSAGES.encode(Input(key.task, key.attempt)))
                assert await channel.receive() is None
            # Executors outlive their node, and one that is still starting gets its cancel only once it runs.
            for key in (plain.key, task.key):
                await asks.cancel(key)
                assert (await asks.wait_final(key)).state == "cancelled"
