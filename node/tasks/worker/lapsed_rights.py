"""Checks the rights of an accepted task again, since they may have been taken away while it waited."""

from __future__ import annotations

from node.base.config.policy_rules import NO_CAPS
from node.inbox.check_answer import may_answer
from node.tasks.policy import Allow, Deny, decide
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.state.who_may_approve import task_refusal
from node.tasks.step.approval import with_approval


def lapsed_right(context: TaskContext, task: Task) -> str:
    """Say why an accepted task must not start any more; empty if it may."""
    place, directory, key = context.in_cluster(task.spec.cluster), context.directory, task.key
    verdict = decide(
        place.settings,
        directory.me,
        directory.member(key.requester),
        task.spec,
        sandbox=place.sandbox != "none",
        by_agent=task.agent_depth > 0,
    )
    if isinstance(verdict, Deny):
        return verdict.detail
    approver = next((record.machine for record in task.answers if record.request == task.request), "")
    if approver:
        for machine in (directory.me, *directory.members()):
            if machine.name != approver or may_answer(
                directory.me, machine, key.requester, context.settings.answer_from
            ):
                continue
            if task_refusal(context, task, machine, gives=True, always=False) is None:
                return ""
    else:
        verdict = with_approval(place, key.requester, task.spec, verdict)
    if isinstance(verdict, Allow) and verdict.caps in (NO_CAPS, task.caps):
        return ""
    return f"{approver or 'its machine'} has lost a right on {directory.me.name} while the task waited; send it again"
