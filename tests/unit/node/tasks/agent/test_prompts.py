"""Who may answer the prompt of a task's agent, and what the agent then reads."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from mesh.base.errors import Refused
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import AnswerBody
from node.inbox.check_answer import ALLOW, DENY
from node.tasks.agent import prompts
from node.tasks.agent.given_login import record_login
from node.tasks.agent.prompt_format import QUESTION_BYTES_MAX
from node.tasks.state.task import Task
from tests.support.fakes.machines import Machine
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in

CLAUDE = AgentSpec("claude", "fix it")


class Asker:
    """A running agent's task, whose prompts the worker reads when the test says so."""

    def __init__(self, worker: Worker, task: Task) -> None:
        self.worker, self.task, self.handled = worker, task, set()
        self.folder = worker.folder(task) / "home/asks"

    async def ask(self, name: str, command: str = "make deploy") -> None:
        write(self.folder, {f"{name}.asked": json.dumps({"tool_name": "Bash", "tool_input": {"command": command}})})
        await self.worker.prompts._scan(self.task, self.handled)

    async def answer(self, machine: Machine, **changes: Any) -> bool:
        """Answer the newest prompt, by default with a yes; returns whether that was taken."""
        worker, body = self.worker, self.worker.prompts.waiting(full=False)[-1]
        answer = AnswerBody(worker.mini.node, body.request, body.digest, ALLOW, worker.context.now_ms() + 60_000)
        try:
            return bool(await worker.prompts.answer(replace(answer, **changes), worker.member(machine)))
        except Refused:
            return False

    def answers(self) -> dict[str, str]:
        files = {name: text for name, text in files_in(self.folder).items() if name.endswith(".answered")}
        return {name[0]: json.loads(text)["hookSpecificOutput"]["decision"]["behavior"] for name, text in files.items()}


async def running(worker: Worker, **changes: Any) -> Asker:
    return Asker(worker, await worker.record(worker.task(state="running", agent=CLAUDE), **changes))


async def test_a_yes_counts_only_for_what_was_seen_and_from_a_machine_with_the_right(worker: Worker):
    worker.set(runs="ask")
    agent = await running(worker, request=b"r" * 16)
    await agent.ask("a")
    assert not await agent.answer(worker.mini, digest=bytes(32))
    assert not await agent.answer(worker.laptop), "it had to ask for its task"
    assert not await agent.answer(worker.stranger, decision=DENY)
    assert not await agent.answer(worker.tablet), "the task has no sandbox"
    assert agent.answers() == {}
    assert await agent.answer(worker.tablet, decision=DENY, reason="run canary")
    await agent.ask("b")
    assert await agent.answer(worker.mini)
    assert (agent.answers(), worker.prompts.waiting()) == ({"a": "deny", "b": "allow"}, [])
    assert "canary" not in str(files_in(agent.folder))


async def test_a_yes_is_repeated_only_with_always_and_for_the_same_call_of_the_same_task(worker: Worker):
    agent, other = await running(worker), await running(worker)
    await agent.ask("a")
    await agent.answer(worker.mini)
    await agent.ask("b")
    assert agent.answers() == {"a": "allow"}
    await agent.answer(worker.mini, always=True)
    await agent.ask("c")
    await agent.ask("d", "make clean")
    await other.ask("a")
    assert (agent.answers(), other.answers()) == (dict.fromkeys("abc", "allow"), {})


async def test_a_prompt_that_is_too_long_too_old_or_one_too_many_is_denied(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(prompts, "ASKED_MAX", 2)
    agent = await running(worker)
    whole = json.dumps({"tool_name": "Bash", "tool_input": {}})
    write(agent.folder, {"a.asked": whole + " " * QUESTION_BYTES_MAX})
    await agent.ask("b")
    assert agent.answers() == {"a": "deny"}
    worker.ahead_ms = int(worker.context.times.permission_s * 1000)
    await agent.ask("c")
    assert agent.answers() == dict.fromkeys("abc", "deny")


async def test_a_prompt_does_not_show_the_login_that_the_agent_was_given(worker: Worker):
    agent, key = await running(worker), "canary-" * 4
    with worker.context.opened(agent.task) as at:
        record_login(at, [key.encode()])
    await agent.ask("a", f"echo {key}")
    assert [body.command for body in worker.prompts.waiting()] == [f"echo {'*' * len(key)}"]


@pytest.mark.parametrize("tool", ["", "x" * 201, ["Bash"]], ids=["empty", "too long", "no text"])
async def test_a_prompt_that_names_no_tool_is_denied_and_not_shown(worker: Worker, tool: object):
    agent = await running(worker)
    write(agent.folder, {"a.asked": json.dumps({"tool_name": tool, "tool_input": {}})})
    await agent.ask("b")
    assert agent.answers() == {"a": "deny"}
    assert [body.command for body in worker.prompts.waiting()] == ["make deploy"]


async def test_a_question_is_not_answered_for_always(worker: Worker):
    agent = await running(worker)
    questions = [{"question": "Which one?", "options": [{"label": "red"}, {"label": "blue"}]}]
    asked = {"tool_name": "AskUserQuestion", "tool_input": {"questions": questions}}
    write(agent.folder, {"a.asked": json.dumps(asked)})
    await worker.prompts._scan(agent.task, agent.handled)
    assert not await agent.answer(worker.mini, reason="red", always=True)
    assert agent.answers() == {}
    assert await agent.answer(worker.mini, reason="red")
