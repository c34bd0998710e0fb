"""Tests of the limits of tasks that agents submit."""

from __future__ import annotations

import dataclasses
import os
from pathlib import Path

import pytest

from mesh.base.errors import Refused
from mesh.base.names import TaskId
from node.base.messages.agents import AgentReport, AgentSpec
from node.base.messages.tasks import TaskSpec
from node.base.operations.caller import CallingAgent, ProcessKey
from node.tasks.requester.agent_limits import BUDGET_CENTS, OPEN_MAX, TIMEOUT_S, _budget_left_cents, limited_task
from node.tasks.requester.request import RunRequest
from node.tasks.state.task import WORKED, Key, Task
from tests.integration.node.tasks.agent.test_monitor import delegate, pair, reply
from tests.support.fakes.machines import Fleet

SESSION = CallingAgent(ProcessKey(50, 500))


def spec(budget_cents: int = 0, agent: str = "claude") -> AgentSpec:
    return AgentSpec(agent, "go on", budget_cents=budget_cents, rules=("Bash",) if agent == "claude" else ())


async def test_a_session_starts_tasks_with_default_limits_and_only_so_many(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    asked = RunRequest(
        mini.node, [], tree=False, timeout_s=2 * TIMEOUT_S, detach=True, agent=spec(9_900), calling_agent=SESSION
    )
    async with laptop.up() as asks:
        begun = await asks.start(asked)
        agent = begun.task.spec.agent
        assert agent is not None
        assert (agent.budget_cents, agent.rules, begun.task.spec.timeout_s, begun.task.agent_depth) == (
            BUDGET_CENTS,
            (),
            TIMEOUT_S,
            1,
        )
        assert begun.notes[-1] == "limits of this task, because an agent started it: 1h and $2.00"
        for _ in range(OPEN_MAX - 1):
            await asks.start(dataclasses.replace(asked, agent=spec(100)))
        with pytest.raises(Refused, match="have not ended") as refused:
            await asks.start(asked)
        assert refused.value.reason == "agent_limit"
        await asks.start(dataclasses.replace(asked, calling_agent=CallingAgent(ProcessKey(51, 500))))
        users = await asks.start(dataclasses.replace(asked, calling_agent=None))
        assert users.task.spec.agent == spec(9_900)
        await asks.cancel(begun.task.key)
        await asks.start(asked)


async def test_a_chain_of_agents_ends_at_the_sum_and_depth_of_the_first(tmp_path: Path):
    """The task of an agent passes on half of the budget that it has left, and its time."""
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    async with laptop.up() as asks:
        context = asks.context
        own = Task(
            Key(WORKED, mini.node, TaskId(os.urandom(16)), 1),
            laptop.node,
            TaskSpec(2, (), "", None, None, 600, agent=spec(100)),
            "running",
            created_ms=context.now_ms(),
            started_ms=context.now_ms() - 60_000,
        )
        await context.store.put(own)
        caller = CallingAgent(ProcessKey(60, 600), own.text_id)
        asked = RunRequest(mini.node, [], tree=False, detach=True, agent=spec(), calling_agent=caller)
        first, second = [(await asks.start(asked)).task for _ in range(2)]
        assert [task.spec.agent.budget_cents for task in (first, second)] == [50, 25]
        assert first.spec.access.offline, "its caller has no --auto"
        assert 500 <= first.spec.timeout_s <= 540
        await context.store.put(
            dataclasses.replace(first, state="done", started_ms=1, agent=AgentReport(cost_micro=100_000))
        )
        fresh = dataclasses.replace(second, spec=dataclasses.replace(second.spec, agent=spec()))
        async with limited_task(context, fresh, caller) as third:
            assert third.spec.agent.budget_cents == (100 - 10 - 25) // 2, "what it did not spend is there again"
        with pytest.raises(Refused, match="does not report its cost"):
            await asks.start(dataclasses.replace(asked, agent=spec(agent="codex")))
        await context.store.put(dataclasses.replace(own, agent_depth=1, key=dataclasses.replace(own.key, attempt=2)))
        command = Task(
            Key(WORKED, mini.node, TaskId(os.urandom(16)), 1),
            laptop.node,
            TaskSpec(1, (b"sh",), "", None, None, 600),
            "running",
            1,
            agent_depth=1,
        )
        last = dataclasses.replace(command, key=Key(WORKED, mini.node, TaskId(os.urandom(16)), 1), agent_depth=2)
        await context.store.put(command, last)
        with pytest.raises(Refused, match="no budget left"):
            await asks.start(
                dataclasses.replace(asked, calling_agent=CallingAgent(ProcessKey(60, 600), command.text_id))
            )
        with pytest.raises(Refused, match="ends after 2 tasks"):
            await asks.start(
                dataclasses.replace(
                    asked, agent=None, calling_agent=CallingAgent(ProcessKey(60, 600), last.text_id), argv=["true"]
                )
            )


async def test_a_model_without_a_price_lowers_the_budget_that_can_be_passed_on(tmp_path: Path):
    """A million input tokens count at the highest known price, $10."""
    async with pair(tmp_path, f"echo '{reply('a').replace('claude-opus-5-5', 'new-model')}'") as (asks, mini):
        task = await delegate(asks, mini, budget_cents=1400)
        assert await _budget_left_cents(asks.context, task) == (1400 - 1000) // 2
