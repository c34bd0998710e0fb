"""The right to approve a task on this machine, and to answer its agent."""

from __future__ import annotations

from mesh.base.errors import Refused
from mesh.base.ports import Member
from node.base.config.policy_rules import NO_CAPS
from node.base.peers.approvals import Effect, approval_refusal
from node.inbox.check_answer import possible_answerers
from node.tasks.policy import Allow, decide
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


def task_refusal(context: TaskContext, task: Task, answerer: Member, *, gives: bool, always: bool) -> Refused | None:
    """Check that an answer about a task gives no more than the answering machine has.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        answerer: A machine that may answer here at all.
        gives: The answer starts the task, or directs its agent.
        always: It also writes a line of the policy.
    """
    me, of_cluster = context.directory.me, context.in_cluster(task.spec.cluster)

    def could_start(machine: Member) -> bool:
        verdict = decide(of_cluster.settings, me, machine, task.spec, sandbox=of_cluster.sandbox != "none")
        return isinstance(verdict, Allow) and verdict.caps in (NO_CAPS, task.caps)

    words = _beyond_sandbox(context, task) if gives else ""
    if always:
        words = "changes the policy"
    others = possible_answerers(me, context.directory.members(), task.key.requester, context.settings.answer_from)
    effect = Effect(words, could_start) if words else None
    return approval_refusal(me, answerer, context.settings.rights, effect, others)


def _beyond_sandbox(context: TaskContext, task: Task) -> str:
    """Say what a task gets beyond a sandbox without secrets; empty if nothing."""
    spec = task.spec
    if spec.terminal is not None:
        return "opens a terminal"
    if spec.access.shell_option:
        return f"gives a task {spec.access.shell_option}"
    if context.for_task(spec).sandbox_of(task.caps) == "none":
        return "runs a task without a sandbox"
    if spec.agent is not None or spec.step is not None:  # The approval of a step covers its whole job.
        return "lets an agent work with your login"
    if context.gets_carried_files(task):
        return "gives a task the secrets of tasks.carry"
    return ""
