"""Words for the running agent of a step. The worker puts them where the agent's hook finds them at the next call.

The job sends the words until the worker has taken them. The hook denies the next call with them as its reason, and the
task's report says how many arrived. The rest get a further turn, so a lost message or a restart only delays them.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from mesh.base.errors import MeshError
from mesh.base.names import TaskId
from mesh.base.ports import Incoming
from node.base.agents.catalog import GATE
from node.base.messages.tasks import DIRECTIONS_BYTES_MAX, TASK_MESSAGES, Directions, InputTaken
from node.base.peers.asking import open_channel
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_DIRECTIONS
from node.base.peers.serving import request_of
from node.base.storage.checksummed import write_object
from node.hooks.directions import DIRECTIONS_FILE
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task

SEND_S = 5.0
"""Time in which the worker must have taken the words."""


async def send_directions(context: TaskContext, task: Task, text: str) -> bool:
    """Tell whether a task's worker has taken words for its agent. They replace earlier ones."""
    if task.spec.cluster or task.state != "running" or len(text.encode()) > DIRECTIONS_BYTES_MAX:
        return False
    request = TASK_MESSAGES.encode(Directions(task.key.task, task.key.attempt, text))
    with trio.move_on_after(SEND_S), suppress(MeshError):
        async with open_channel(context.channels, task.worker, PURPOSE_DIRECTIONS, request) as channel:
            return isinstance(await receive_message(channel), InputTaken)
    return False


async def serve_directions(context: TaskContext, incoming: Incoming) -> None:
    """Take words for a step of the machine that sends them; for any other task, close the channel without a reply."""
    request = request_of(incoming, TASK_MESSAGES, Directions)
    task = context.store.get(Key(WORKED, incoming.channel.peer, TaskId(request.task), request.attempt))
    if task is None or task.state != "running" or task.spec.cluster or not (task.spec.step and task.spec.agent):
        return
    with suppress(OSError):
        path = f"{context.folder_of(task.key)}/home/{GATE}/{DIRECTIONS_FILE}"
        write_object(path, {"text": request.text}, durable=False)  # The job keeps them until the agent has had them.
        await incoming.channel.send(TASK_MESSAGES.encode(InputTaken(0)))
