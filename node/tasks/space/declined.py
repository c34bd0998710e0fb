"""Deletes the copies of files that a person has declined, here and on the workers that got them.

Nothing can be cut out of a git pack, so all ignored files of the work tree go, and the next run sends the others again.
An untracked file was part of the tree, so for that the cached trees and the workspaces of the project go.
The requester keeps a row for each machine until that has confirmed it. What a run has written or changed stays.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.base.git.repository import Repository
from node.base.messages.space import SPACE_MESSAGES, DropSent
from node.base.peers.asking import ask
from node.base.peers.on_demand import is_reachable
from node.base.peers.purposes import PURPOSE_SESSION_ENDED
from node.base.system.cache import remove_aside
from node.tasks.requester.files.declined_files import in_tree
from node.tasks.requester.files.extra_files import source_of
from node.tasks.requester.files.file_rule import may_receive_ignored
from node.tasks.requester.tracker import TaskTracker
from node.tasks.state.clone_tables import Deletion, add_deletions, pending_deletions, remove_deletion
from node.tasks.state.context import TaskContext
from node.tasks.state.task import REQUESTED
from node.tasks.worker.in_place import find_untouched, read_in_place
from node.tasks.worker.listed_paths import delete_paths
from node.tasks.worker.siblings import EXTRA
from node.tasks.worker.workspace.discard import discard_kept, save_discarded
from node.tasks.worker.workspace.state import read_state
from node.tasks.worker.workspace_parts import WORKSPACE

RETRY_S = 10.0
ANSWER_S = 20.0
_TREES = bytes(16)
"""The ``source`` that stands for the trees of a project."""


async def drop_everywhere(
    context: TaskContext, tracker: TaskTracker, repository: Repository, paths: Collection[str]
) -> list[str]:
    """Carry out a no that was just stored, which may name some paths; returns notes about the copies that remain."""
    context.space.checked = {}
    rows: set[Deletion] = set()
    project = repository.project
    source = source_of(context, repository.top)
    # Caches outlast the records of their tasks, so it is no longer known which machines got these.
    if context.mirrors.for_extra_files(context.directory.me.owner, b"", source).folder.exists():
        nodes = [member.node for member in context.directory.members() if may_receive_ignored(member)]
        rows = {Deletion(node, source, project) for node in (*nodes, context.me)}
    for task in context.store.of_project(repository.project):
        if not task.origin or task.spec.repository != repository.repository_id:
            continue
        extra = task.spec.extra_files
        of_trees = Deletion(task.worker, _TREES, project)
        if extra and extra.commit and extra.lasting:
            rows |= {Deletion(node, extra.source, project) for node in (task.worker, context.me)}
        with suppress(MeshError):  # Its tree is no longer stored.
            if of_trees not in rows and await in_tree(context, task, repository, paths):
                rows.add(of_trees)
    await context.store.database.write(add_deletions, rows)
    async with trio.open_nursery() as nursery:
        nursery.cancel_scope.shield = True
        for task in context.store.live(REQUESTED):
            nursery.start_soon(tracker.refuse_if_declined, task)
    if not rows:
        return []
    # The no may answer a question of a task that is being made, which has stored no files yet.
    notes = [await _carry_out(context, row, is_urgent=True) for row in sorted(rows)]
    context.space.declined.set()
    if not any(notes):
        notes = ["deleted the stored copies on all machines that got them"]
    notes.append("what runs copied or changed stays; to delete that too: hivemesh self disk --delete-file PATH")
    return list(dict.fromkeys(filter(None, notes)))


async def run_dropper(context: TaskContext) -> None:
    """Try the waiting deletions again, until cancelled."""
    while True:
        is_waiting = bool(context.store.database.read(pending_deletions))
        await context.space.declined.wait(RETRY_S if is_waiting else math.inf)
        for row in context.store.database.read(pending_deletions):
            await _carry_out(context, row)


async def _carry_out(context: TaskContext, row: Deletion, *, is_urgent: bool = False) -> str:
    """Try one deletion; returns a note if it must wait."""
    node = row.node
    request = DropSent(row.source, row.project)
    member = context.directory.me if node == context.me else context.directory.member(node)
    if member is None or member.state == "expelled" or not member.mine:
        await context.store.database.write(remove_deletion, row)
        return f"copies remain on {member.label if member else 'a machine'}, which is not one of yours"
    reply = None
    if node == context.me:
        reply = await drop_here(context, b"", request, is_urgent=is_urgent)
    elif is_reachable(member):
        with trio.move_on_after(ANSWER_S), suppress(MeshError):
            reply = await ask(context.channels, node, PURPOSE_SESSION_ENDED, SPACE_MESSAGES, request, DropSent)
    if reply is None:
        return f"{member.label} was not reached; any copies there are deleted when it is back"
    if reply.is_needed:
        return f"copies remain on {member.label} until its unfinished tasks have ended"
    await context.store.database.write(remove_deletion, row)
    return ""


async def drop_here(context: TaskContext, sender: bytes, request: DropSent, *, is_urgent: bool = False) -> DropSent:
    """Delete this machine's copies, and return the reply. An empty ``sender`` means those from which it sends."""
    mirrors = {context.mirrors.for_extra_files(context.directory.me.owner, sender, request.source).folder}
    if request.source == _TREES:
        tasks = context.store.of_project(request.project)
        mirrors = {one for task in tasks if task.key.requester == sender for one in context.mirrors_needed_by(task)}
    for mirror in mirrors:
        context.mirrors.drop(mirror, context.trees_in_use(), is_urgent=is_urgent)
    is_needed = any(mirror.exists() for mirror in mirrors)
    if sender:
        # Nothing is awaited here, so no task takes or returns a workspace in between.
        taken = (read_state(workspace) for workspace in context.folder.glob(f"*/{WORKSPACE}"))
        is_needed |= any(state and state.project == request.project for state in taken)
        for workspace in context.mirrors.folders(".ws"):
            if (state := read_state(workspace)) and state.project == request.project:
                is_needed |= not _drop_from(workspace)
                if request.source == _TREES and not is_needed:
                    discard_kept(workspace, "declined")
    await save_discarded(context)
    await remove_aside(context.mirrors.folder)
    return DropSent(request.source, request.project, is_needed)


def _drop_from(workspace: Path) -> bool:
    """Delete the sent files that no run has changed from a kept workspace; False if some may remain."""
    try:
        for stored in workspace.glob(f"{EXTRA}/*"):
            if stored.is_symlink() or not stored.is_dir():  # A folder has a sibling, which an install may have built.
                stored.unlink()
        delete_paths(workspace / "tree", find_untouched(workspace / "tree", read_in_place(workspace).states))
    except (OSError, ValueError):
        return False
    return True
