"""The machines to which a task for ``any`` may move. A move asks nobody, so it sends nothing that needs a new yes."""

from __future__ import annotations

from dataclasses import replace

from mesh.base.errors import Refused
from mesh.base.names import NodeId
from node.base.git.snapshot import Snapshot
from node.base.git.untracked import FindReceived, check_new_untracked
from node.tasks.requester.files.choose_files import Draft
from node.tasks.requester.files.clone_answer import load_answer
from node.tasks.requester.files.file_rule import Kind, is_approved, may_receive_ignored, should_send
from node.tasks.requester.files.recipients import excluded_machines
from node.tasks.requester.files.sent_files import SentFiles
from node.tasks.state.context import TaskContext
from node.tasks.state.task import COVERED_MAX, AnyMachine, Task


async def with_any_machine(context: TaskContext, draft: Draft, task: Task) -> Task:
    """Add to a new task for ``any`` where it may move. That is decided now, since a move does not read the folder."""
    request, snapshot = draft.request, draft.snapshot
    if request.where is None:
        return task
    terms = AnyMachine(request.where)
    if snapshot is None:
        return replace(task, any_machine=terms)
    if draft.builds.has_native or (draft.whole and any(part.native for part in draft.whole.parts)):
        terms = replace(terms, platform=context.platforms.get(task.worker, ""))
    excluded = excluded_machines(context, snapshot.repository)
    own = [member.node for member in context.directory.members() if member.is_in_fleet and member.node not in excluded]
    covered = [node for node in own if await _is_covered(context, draft, snapshot, node)]
    # A machine that joins later has got no yes either.
    if (
        draft.whole
        or draft.builds.files
        or request.agreed_paths
        or snapshot.has_other_branches
        or (not request.yes and (snapshot.private or draft.private))
        or not (request.yes or await _needs_no_yes(snapshot, None))
    ):
        terms = replace(terms, only=tuple(covered[:COVERED_MAX]))
    return replace(task, any_machine=terms)


async def _is_covered(context: TaskContext, draft: Draft, snapshot: Snapshot, node: NodeId) -> bool:
    needs_member = draft.builds.files or draft.request.agreed_paths or snapshot.has_other_branches
    if needs_member and not may_receive_ignored(context.directory.member(node)):
        return False
    if draft.whole:
        member = context.directory.member(node)
        answer = load_answer(context.store, snapshot.repository)
        if not should_send(answer, "", Kind.IGNORED, draft.request.use, member):
            return False
    if draft.request.yes:
        return True
    answer = load_answer(context.store, snapshot.repository)
    private = (*snapshot.private, *draft.private)
    if not all(is_approved(answer, name, context.directory.member(node)) for name in private):
        return node == draft.request.node
    sent = SentFiles(context, node, "", snapshot.repository.top)
    return await _needs_no_yes(snapshot, sent.in_trees)


async def _needs_no_yes(snapshot: Snapshot, find_received: FindReceived | None) -> bool:
    """Check that the untracked files are few and small, or that a machine has got the same ones before."""
    try:
        await check_new_untracked(snapshot.untracked, find_received)
    except Refused:
        return False
    return True
