"""Tests of stored conversations in real tasks; the agent is a script that writes one as the real agents do."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
import trio

from node.base.messages.agents import AgentSpec
from node.tasks.agent.conversations import CONVERSATION_FILE
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.task import Task
from tests.integration.node.tasks.agent.test_monitor import pair
from tests.support.fakes.machines import Machine

NAME = "5ec7df3c-8873-424e-9769-86aebc514917"
SCRIPT = f"""
own="$HOME/.claude/projects/a"; mkdir -p "$own"
case "$*" in *"--resume {NAME}"*) mv "$HOME/.claude/projects/kept/{NAME}.jsonl" "$own";; esac
cat >>"$own/{NAME}.jsonl"
told=$(tr '\\n' ' ' <"$own/{NAME}.jsonl")
echo '{{"type":"system","subtype":"init","session_id":"{NAME}"}}'
printf '{{"type":"result","subtype":"success","result":"%s","total_cost_usd":%s}}\\n' "$told" "0.$(wc -w <"$own/{NAME}.jsonl")"
"""  # noqa: E501


async def say(asks: Tasks, mini: Machine, prompt: str, before: Task | None = None) -> Task:
    spec = AgentSpec("claude", prompt, continues=before.key.task if before else None)
    return await asks.wait_final((await asks.start(RunRequest(mini.node, [], agent=spec))).task.key)


async def test_a_continued_task_reports_only_its_own_costs(tmp_path: Path):
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        task = None
        for said, all_ in (("one", "one"), (" two", "one two"), (" three", "one two three")):
            task = await say(asks, mini, said, task)
            assert task.agent is not None
            assert (task.agent.message, task.agent.session, task.agent.cost_micro) == (all_, NAME, 100_000)


@pytest.mark.parametrize("script", ["ln -s /etc/passwd", "mkdir", "mkfifo", "true"])
async def test_invalid_conversations_are_not_stored(tmp_path: Path, script: str):
    mean = (
        SCRIPT.replace(f'cat >>"$own/{NAME}.jsonl"', f'{script} "$own/{NAME}.jsonl"')
        .replace("told=", "false && told=")
        .replace('"0.$(', '"0.1$(false && ')
    )
    async with pair(tmp_path, mean) as (asks, mini):
        task = await say(asks, mini, "one")
        assert task.agent is not None
        assert (task.state, task.agent.session) == ("done", "")
        assert not list(mini.folder.glob(f"tasks/*/{CONVERSATION_FILE}"))
        again = await say(asks, mini, "two", task)
        assert (again.state, again.reason) == ("refused", "no_conversation")


async def test_another_requester_cannot_continue_a_conversation(tmp_path: Path):
    async with pair(tmp_path, SCRIPT) as (asks, mini):
        task = await say(asks, mini, "one")
        phone = mini.fleet.machine("phone")
        async with phone.up() as seen:
            with trio.fail_after(20):
                stolen = await say(seen, mini, "two", dataclasses.replace(task))
        assert (stolen.state, stolen.reason) == ("refused", "no_conversation")
