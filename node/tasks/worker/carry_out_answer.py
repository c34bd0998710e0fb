"""Applies a person's answer to a task's approval request, with a policy line if it is to hold for similar tasks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from node.base.messages.tasks import AnswerBody
from node.inbox.check_answer import ALLOW
from node.tasks.policy import deciding_line
from node.tasks.state.approval_request import policy_line
from node.tasks.state.context import TaskContext
from node.tasks.state.events import PersonDecided, WorkerEvent
from node.tasks.state.task import Key

Advance = Callable[[Key, WorkerEvent], Awaitable[object]]
"""Records an event of a task, and carries out the actions that follow."""


async def carry_out(context: TaskContext, advance: Advance, key: Key, answer: AnswerBody, machine: str) -> str:
    """Apply a person's answer.

    An answer for the future too is first written as a line of this machine's policy, before the line that caused the
    question, so that it changes nothing that another line decides.

    Args:
        context: Shared dependencies of the task code.
        advance: Advances the task.
        key: The task, which waits for approval on this machine.
        answer: The checked answer.
        machine: Name of the machine on which the person answered.

    Returns:
        The policy line that was written, or an empty string.

    Raises:
        Usage, OurFault: The line could not be written; then the answer is not applied.
    """
    line = ""
    allowed = answer.decision == ALLOW
    task = context.store.get(key)
    requester = context.directory.member(key.requester)
    if answer.always and task is not None and requester is not None:
        policy = context.settings.policy
        deciding = deciding_line(context.settings, requester, task.spec)
        place = policy.index(deciding) if deciding else len(policy)
        if place == len(policy) or policy[place].decision == "ask":
            network = task.caps.network_of(context.settings.network)
            line = policy_line(
                task,
                requester,
                allowed,
                sandboxed=context.in_cluster(task.spec.cluster).sandbox_of(task.caps) != "none",
                network=network,
            )
            await context.add_line(line, place)
    await advance(key, PersonDecided(allowed, answer.reason, machine))
    return line
