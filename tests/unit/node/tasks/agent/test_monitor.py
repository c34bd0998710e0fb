"""The end of an agent that goes on without a budget."""

from __future__ import annotations

import json
from contextlib import closing
from dataclasses import replace

import pytest
import trio

from node.base.config.policy_rules import TaskCaps
from node.base.messages.agents import AgentSpec
from node.tasks.agent.monitor import enforce_budget
from node.tasks.executor.output_log import STDOUT, LogWriter
from tests.support.fakes.worker import Worker


@pytest.mark.parametrize(("asked", "granted", "is_ended"), [(1, 0, True), (900, 1, True), (900, 0, False)])
async def test_an_agent_is_ended_past_its_own_budget_or_this_machine_s(
    worker: Worker, autojump_clock: object, asked: int, granted: int, is_ended: bool
):
    task, ended = worker.task(agent=AgentSpec("claude", "fix it", budget_cents=asked)), trio.Event()
    with worker.context.opened(task) as at, closing(LogWriter(at, 0)) as log:
        for name in ("m1", "m2"):
            message = {"id": name, "model": "claude-opus-5-5", "content": [], "usage": {"output_tokens": 10_000}}
            log.append(STDOUT, json.dumps({"type": "assistant", "message": message}).encode() + b"\n")

    async def end() -> None:
        ended.set()
        await trio.lowlevel.checkpoint()

    with trio.move_on_after(1):
        await enforce_budget(worker.context, replace(task, caps=TaskCaps(cost_cents=granted)), end)
    assert ended.is_set() == is_ended
