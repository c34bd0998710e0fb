"""Approval of a job on a worker: the yes to one of its tasks covers the others, for as long as that task is
on record.
"""

from __future__ import annotations

from mesh.base.names import NodeId
from node.base.messages.tasks import STATES, TaskSpec
from node.tasks.policy import Allow, Ask, Verdict
from node.tasks.state.context import TaskContext

_ACCEPTED = STATES.index("accepted")


def with_approval(context: TaskContext, requester: NodeId, spec: TaskSpec, verdict: Verdict) -> Verdict:
    """Allow a step that the policy asks about if a person has approved its job; an agent that must only read without a
    sandbox is asked about apart.
    """
    step = spec.step
    if step is None or not isinstance(verdict, Ask):
        return verdict
    is_unprotected = step.read_only and context.sandbox == "none"
    for task in context.store.asked(step.job):
        seen = task.spec.step
        is_same = seen is not None and (task.key.requester, seen.job, task.spec.repository, task.spec.cluster) == (
            requester,
            step.job,
            spec.repository,
            spec.cluster,
        )
        if (
            seen
            and is_same
            and any(hop.state == _ACCEPTED for hop in task.hops)
            and is_unprotected == (seen.read_only and not task.caps.sandbox)
        ):
            return Allow(verdict.caps)
    return verdict
