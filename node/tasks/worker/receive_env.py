"""Receives the values of a task's environment variables, over a separate channel before the offer.

The requester first sends the names, and the values only if this machine accepts them. That channel stays open while the
offer is made: values are forgotten if the channel ends before their task arrived.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from mesh.base.errors import MeshError, PeerFault
from mesh.base.names import TaskId
from mesh.base.ports import Channel, Incoming
from mesh.base.printable import truncate
from node.base.config.task_environment import denied_variable
from node.base.messages.tasks import TASK_MESSAGES, VALUES_BYTES_MAX, Lend, Lent, Values
from node.base.peers.channels import receive_message
from node.base.peers.serving import request_of
from node.tasks.policy import check_requester
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST, ENV_LOST_THERE
from node.tasks.state.events import CannotStart
from node.tasks.state.task import WORKED, Key
from node.tasks.worker.queue import TaskQueue

HELD_MAX = 100
"""Tasks of one requester whose variables can wait here; variables for further tasks are refused."""
HELD_BYTES_MAX = 64 << 20
"""Total size of waiting values from all requesters; further values are refused."""


async def receive_env(context: TaskContext, incoming: Incoming) -> None:
    """Receive the values for a task that is about to be offered, and keep them while it may still arrive."""
    channel, wanted = incoming.channel, request_of(incoming, TASK_MESSAGES, Lend)
    key = Key(WORKED, channel.peer, TaskId(wanted.task), wanted.attempt)
    refused = _refused(context, key, wanted)
    await channel.send(TASK_MESSAGES.encode(refused or Lent()))
    if refused is not None:
        return
    message = await receive_message(channel)
    if not isinstance(message, Values) or len(message.values) != len(wanted.names):
        raise PeerFault("the number of values differs from the number of names")
    if sum(map(len, message.values)) > VALUES_BYTES_MAX or any(b"\0" in value for value in message.values):
        raise PeerFault("the values are too large for an environment, or contain a NUL byte")
    if context.store.get(key) is not None:
        await channel.send(TASK_MESSAGES.encode(Lent()))
        return
    context.env_values.put(key, dict(zip(wanted.names, message.values, strict=True)))
    try:
        await channel.send(TASK_MESSAGES.encode(Lent()))
        await _wait_for_task(context, channel, key)
    finally:
        if context.store.get(key) is None:
            context.env_values.forget(key)


def _refused(context: TaskContext, key: Key, wanted: Lend) -> Lent | None:
    denied = check_requester(context.settings, context.directory.me, context.directory.member(key.requester))
    if denied is not None:
        return Lent(denied.reason, truncate(denied.detail, 400))
    as_me = wanted.as_me and context.is_mine(key.requester)
    if why := denied_variable(context.directory.me.name, wanted.names, context.settings.env, as_me=as_me):
        return Lent("env", truncate(why, 400))
    if len(set(wanted.names)) != len(wanted.names):
        raise PeerFault("a variable is named twice")
    if context.env_values.size_bytes >= HELD_BYTES_MAX:
        return Lent("limit", "too many variables are waiting on that machine; try again later")
    if context.env_values.count(key) >= HELD_MAX:
        return Lent(
            "limit",
            f"variables of {HELD_MAX} of your tasks are already waiting on that machine; "
            "try again when one of them has started",
        )
    return None


async def _wait_for_task(context: TaskContext, channel: Channel, key: Key) -> None:
    """Return when the task is recorded, or when the requester closed the channel before that."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_wait_end, channel, nursery.cancel_scope)
        while True:
            changed = context.signals.next(key)
            if context.store.get(key) is not None:
                break
            await changed.wait()
        nursery.cancel_scope.cancel()


async def _wait_end(channel: Channel, scope: trio.CancelScope) -> None:
    with suppress(MeshError):
        await receive_message(channel)
    scope.cancel()


async def end_without_variables(context: TaskContext, queue: TaskQueue) -> None:
    """End tasks that were waiting for an answer or a slot when the node stopped: their variables were kept in memory
    only and are lost.
    """
    for task in context.store.live(WORKED):
        if task.state in ("asking", "accepted") and task.spec.env:
            await queue.advance(task.key, CannotStart(ENV_LOST, ENV_LOST_THERE))
