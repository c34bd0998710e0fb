"""The values of a task's variables go to its worker before the offer."""

from __future__ import annotations

import pytest

from mesh.base.errors import PeerFault
from node.base.messages.tasks import TASK_MESSAGES, TaskUnknown
from node.tasks.requester.send_env import send_env
from node.tasks.state.task import Task
from tests.support.fakes.desk import open_desk


async def test_a_task_is_not_offered_after_an_invalid_answer_about_its_variables(tmp_path):
    offered: list[Task] = []

    async def send_offer(task: Task) -> None:
        offered.append(task)

    async with open_desk(tmp_path) as desk:
        task = await desk.add("queued", spec={"env": ("TOKEN",)})
        desk.context.env_values.put(task.key, {"TOKEN": b"secret"})
        desk.reply(desk.mini, TASK_MESSAGES.encode(TaskUnknown(task.key.task, 1)))
        with pytest.raises(PeerFault, match="answer to the task's variables is invalid"):
            await send_env(desk.context, task, send_offer)
        assert (offered, desk.stored(task)) == ([], task)
