"""Decides which of the user's machines may receive work: the trusted ones, and those approved for that.

Approving a clone's ignored files for a machine also approves it for that clone's tasks and jobs, until it is declined.
"""

from __future__ import annotations

import os
from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from mesh.base.ports import Member
from node.base.git.repository import Repository, find_repository
from node.base.operations.questions import NO_ANSWERS, YES, Answers, Question
from node.base.peers.machine_names import title
from node.base.peers.rights import needs_yes_to_receive, receives_command
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

NOT_TRUSTED = "not_trusted"
"""Reason of the refusal, and id of the question."""


def excluded_machines(context: TaskContext, repository: Repository | None) -> dict[NodeId, str]:
    """Return the machines that may not receive the work of a clone, each with the reason and its fix."""
    settings = context.settings
    rights = settings.rights
    excluded = {}
    for member in context.directory.members():
        if not needs_yes_to_receive(member, rights):
            continue
        is_agreed = settings.recipients.get(member.node)
        if is_agreed is None and repository is not None:
            is_agreed = load_answer(context.store, repository).folder.answer_for(member.node)
        if not is_agreed:
            excluded[member.node] = f"not trusted; to send it work: {receives_command(member)}"
    return excluded


def check_recipient(context: TaskContext, node: NodeId, repository: Repository | None) -> None:
    """Raise Refused unless a machine may receive the work of a clone."""
    member = context.directory.member(node)
    if member is not None and node in excluded_machines(context, repository):
        raise _question(context, member).as_refusal()


async def may_receive(context: TaskContext, node: NodeId, folder: Path | None) -> bool:
    """Tell whether a machine may receive work from a folder, whose clone is looked for only if that can matter."""
    if node not in excluded_machines(context, None):
        return True
    if folder is None:
        return False
    try:
        repository = await find_repository(context.own_git, folder)
    except Refused:
        return False
    return node not in excluded_machines(context, repository)


def origin_of(task: Task) -> Path | None:
    """Return the work tree from which a task was sent."""
    return Path(os.fsdecode(task.origin)) if task.origin else None


async def require_recipient(
    context: TaskContext, node: NodeId, folder: Path | None, answers: Answers = NO_ANSWERS
) -> None:
    """Require a yes for a machine, and store the answer that a call brings.

    Pass the answers only as a call begins: ``run --watch`` keeps them, and must not repeat a yes that was taken back.
    """
    member = context.directory.member(node)
    if member is None or await may_receive(context, node, folder):
        return
    question = _question(context, member)
    is_agreed = answers.require(question).choice == YES
    assert context.note_recipient is not None, "only a whole node has callers"
    await context.note_recipient(node, is_agreed)
    if not is_agreed:
        raise question.as_refusal()


async def check_waiting_task(context: TaskContext, task: Task) -> None:
    """Raise Refused if a task that has not started may no longer go to its machine.

    A task that an earlier version acknowledged for a named machine, or has sent already, is ended only by a no.
    """
    if task.spec.terminal is not None and task.spec.tree is None:  # It gets only what the person types.
        return
    is_unasked = task.state == "queued" and (task.any_machine is not None or task.spec.step is not None)
    if is_unasked or context.settings.recipients.get(task.worker) is False:
        await require_recipient(context, task.worker, origin_of(task))


def _question(context: TaskContext, member: Member) -> Question:
    here = context.directory.me.name
    return Question(
        f"{title(member)} is not trusted on {here}, and may not receive work",
        "Send it work from now on, with your files and the secrets that you allow for tasks? It gets no rights here.",
        reason=NOT_TRUSTED,
        hint=f"to allow that, on {here}: {receives_command(member)}",
        about=[member.node.hex()],
        is_lasting=True,
    )
