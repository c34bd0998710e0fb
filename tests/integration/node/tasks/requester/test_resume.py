"""Tests of continued agent conversations without a tree; ``tests/process/tasks/test_agents.py`` has those with one."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused, Usage
from node.base.messages.access import Access
from node.base.messages.agents import AgentReport
from node.base.messages.tasks import TaskSpec
from node.base.operations.caller import CallingAgent, ProcessKey
from node.tasks.requester.resume import FollowUp
from node.tasks.state.result import TaskResult
from node.tasks.state.task import Task
from tests.integration.node.tasks.agent.test_conversations import SCRIPT, say
from tests.integration.node.tasks.agent.test_monitor import pair


async def test_a_conversation_is_continued(tmp_path: Path):
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        before = await say(asks, mini, "one")
        begun = await asks.say(before, FollowUp(" two", rules=["Bash(make *)"]))
        assert begun.spec.agent.rules == ("Bash(make *)",)
        after = await asks.wait_final(begun.key)
        assert after.agent is not None
        assert (after.state, after.agent.message) == ("done", "one two")
        assert asks.json(after)["continues"] == before.text_id
        for text in ("", "\0"):
            with pytest.raises(Usage):
                await asks.say(after, FollowUp(text))


async def test_a_refusal_to_continue_gives_the_reason(tmp_path: Path):
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        task = await say(asks, mini, "one")
        with pytest.raises(Usage):
            await asks.say(dataclasses.replace(task, spec=TaskSpec(1, (b"make",), "", None, None, 9)), FollowUp("two"))
        tree = dataclasses.replace(task.spec, tree="ab" * 20)
        for change, reason in (
            ({"state": "running"}, "not_over"),
            ({"agent": AgentReport()}, "no_conversation"),
            ({"agent": None}, "no_conversation"),
            ({"spec": dataclasses.replace(task.spec, env=("TOKEN",))}, "no_env"),
            ({"spec": tree}, "no_tree"),
            ({"spec": tree, "result": TaskResult(tip="cd" * 20)}, "no_tree"),
            ({"spec": tree, "result": TaskResult(), "origin": str(tmp_path).encode()}, "no_repository"),
        ):
            with pytest.raises(Refused) as refused:
                await asks.say(dataclasses.replace(task, **change), FollowUp("two"))  # type: ignore[arg-type]
            assert refused.value.reason == reason
        assert len(asks.listed()) == 1


async def test_any_task_of_a_conversation_stands_for_all_of_it(tmp_path: Path):
    """People keep using the id of the first task; a second branch of the conversation would lack what the agent did
    since.
    """
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        first = await say(asks, mini, "one")
        second = await asks.say(first, FollowUp(" two"))
        with pytest.raises(Refused, match="still working"):
            await asks.say(first, FollowUp(" three"))
        await asks.wait_final(second.key)
        results: list[Task | Refused] = []

        async def continue_at_once(text: str) -> None:
            try:
                results.append(await asks.say(first, FollowUp(text)))
            except Refused as refused:
                results.append(refused)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(continue_at_once, " three")
            nursery.start_soon(continue_at_once, " three")
        (third,) = [one for one in results if isinstance(one, Task)]
        after = await asks.wait_final(third.key)
        assert after.agent is not None
        assert after.agent.message == "one two three"


async def test_an_agent_that_continues_or_retries_a_task_loses_auto(tmp_path: Path):
    agent = CallingAgent(ProcessKey(1, 1))
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        task = await say(asks, mini, "one")
        task = dataclasses.replace(
            task, spec=dataclasses.replace(task.spec, access=Access(auto=True, optional_auto=True))
        )
        await asks.context.store.put(task)
        assert (await asks.say(task, FollowUp("two", calling_agent=agent))).spec.access == Access()
        assert (await asks.retry(task.key, calling_agent=agent)).spec.access == Access()
