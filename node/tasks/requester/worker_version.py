"""Refuses the options of a task that an older worker would ignore.

The worker's revision decides and not its reply, since a task without a tree starts before any reply.
"""

from __future__ import annotations

from mesh.base.names import NodeId
from mesh.records.presence import REVISION
from node.base.messages.access import ACCESS_REVISION
from node.base.messages.agents import LOGIN_REVISION
from node.base.messages.extra_files import CHANGED_TIMES_REVISION
from node.base.messages.tasks import TaskSpec, choice_in
from node.tasks.state.context import TaskContext
from node.tasks.state.events import OfferRefused


def needed_revisions(spec: TaskSpec) -> dict[str, int]:
    """List such options of a task, each with the first revision that knows it."""
    rows = (
        (spec.access.shell_option, spec.access.shell_option, ACCESS_REVISION),
        (spec.access.isolated, "--isolated", ACCESS_REVISION),
        (spec.access.auto, "--auto", ACCESS_REVISION),
        (spec.agent_config and spec.agent_config.attached, "--with", ACCESS_REVISION),
        (spec.git_state, "--keep-dirty", ACCESS_REVISION),
        (spec.extra_files, "--with", ACCESS_REVISION),
        (spec.extra_files and spec.extra_files.changed_times, "the times of your files", CHANGED_TIMES_REVISION),
        (choice_in(spec), choice_in(spec), LOGIN_REVISION),
    )
    return {option: revision for is_used, option, revision in rows if is_used}


def revision_of(context: TaskContext, node: NodeId) -> int | None:
    """Return a machine's revision; None if it has not told it yet."""
    if node == context.me:
        return REVISION
    member = context.directory.member(node)
    return member.revision if member else None


def too_old_for_options(context: TaskContext, worker: NodeId, spec: TaskSpec) -> OfferRefused | None:
    """Return the refusal for a task with an option that its worker is known to ignore."""
    revision = revision_of(context, worker)
    for option, needed in needed_revisions(spec).items():
        if revision is not None and revision < needed:
            member = context.directory.member(worker)
            name = member.name if member else "that machine"
            detail = f"{name} runs a version that would ignore {option}; update hivemesh there"
            return OfferRefused("version", detail)
    return None
