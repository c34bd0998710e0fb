"""Sends the values of a task's environment variables to its worker, on a separate channel and before the offer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from mesh.base.errors import PeerFault
from mesh.base.ports import Channel
from node.base.config.task_environment import denied_variable
from node.base.messages.tasks import TASK_MESSAGES, Lend, Lent, Values
from node.base.peers.asking import open_channel
from node.base.peers.channels import receive_message
from node.base.peers.purposes import PURPOSE_LEND
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST, ENV_LOST_HERE
from node.tasks.state.events import OfferRefused
from node.tasks.state.task import WORKED, Key, Task


async def send_env(context: TaskContext, task: Task, send_offer: Callable[[Task], Awaitable[None]]) -> None:
    """Send the values of a task's environment variables, if it has any, and then its offer.

    Args:
        context: Shared dependencies of the task code.
        task: Queued or offered task of this requester.
        send_offer: Sends the offer.

    Raises:
        Unreachable, PeerFault: Raised by ``send_offer``, or the values did not arrive.
    """
    if not task.spec.env:
        await send_offer(task)
        return
    values = context.env_values.get(task.key, task.spec.env)
    if values is None:
        if task.state == "queued":
            await context.advance_requested(task.key, OfferRefused(ENV_LOST, ENV_LOST_HERE))
        else:
            # The worker may have the task already; if not, it refuses the offer because the values are missing.
            await send_offer(task)
        return
    if task.worker == context.me:
        await _pass_here(context, task, values, send_offer)
        return
    request = Lend(task.key.task, task.key.attempt, task.spec.env, task.spec.access.as_me)
    async with open_channel(context.channels, task.worker, PURPOSE_LEND, TASK_MESSAGES.encode(request)) as channel:
        refusal = await _answer(channel)
        if refusal is None:
            await channel.send(TASK_MESSAGES.encode(Values(tuple(values[name] for name in task.spec.env))))
            refusal = await _answer(channel)
        if refusal is None:
            await send_offer(task)
        else:
            await context.advance_requested(task.key, refusal)


async def _pass_here(
    context: TaskContext, task: Task, values: Mapping[str, bytes], send_offer: Callable[[Task], Awaitable[None]]
) -> None:
    """Give the values to this machine's own worker, for a task in one of its clusters."""
    if why := denied_variable(context.directory.me.name, task.spec.env, context.settings.env):
        await context.advance_requested(task.key, OfferRefused("env", why))
        return
    key = Key(WORKED, context.me, task.key.task, task.key.attempt)
    if context.store.get(key) is None:
        context.env_values.put(key, values)
    try:
        await send_offer(task)
    finally:
        if context.store.get(key) is None:
            context.env_values.forget(key)


async def _answer(channel: Channel) -> OfferRefused | None:
    answer = await receive_message(channel)
    if not isinstance(answer, Lent):
        raise PeerFault("the other machine's answer to the task's variables is invalid")
    return OfferRefused(answer.reason, answer.detail) if answer.reason else None
