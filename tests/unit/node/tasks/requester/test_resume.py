"""A conversation goes on only from the files that its agent left."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.base.messages.agents import AgentReport, AgentSpec
from node.tasks.requester.resume import FollowUp
from node.tasks.state.result import TaskResult
from tests.support.fakes.desk import open_desk


@pytest.mark.parametrize(
    ("result", "why"), [(None, "are not on this machine"), (TaskResult("cd" * 20), "not in the repository yet")]
)
async def test_an_agent_does_not_continue_without_its_changes(tmp_path, result: TaskResult | None, why: str):
    async with open_desk(tmp_path) as desk:
        spec = {"agent": AgentSpec("claude", "go"), "tree": "ab" * 20}
        task = await desk.add(spec=spec, agent=AgentReport(session="s1"), result=result, origin=bytes(tmp_path))
        with pytest.raises(Refused, match=why):
            await desk.tasks.say(task, FollowUp("more"))
        assert desk.tasks.listed() == [task]
