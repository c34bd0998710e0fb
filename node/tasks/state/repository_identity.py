"""The identity of a task's repository. Its root commits alone are not enough, because a shallow clone has none."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.names import NodeId
from node.base.messages.tasks import TaskSpec
from node.base.projects.clones import note_clones, restricted_by_name
from node.base.projects.identity import identify, origin_of, quick_identity
from node.base.projects.of_task import identity_of_task
from node.base.projects.work_tree import TreeFinder, resolved
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


async def with_identity(
    spec: TaskSpec, folder: Path | None, context: TaskContext, worker: NodeId, stated: str = ""
) -> TaskSpec:
    """Add the identity of the repository around a folder, or the stated one, if the worker is the user's own."""
    if not (spec.project and folder and context.is_mine(worker)):
        return spec
    return replace(spec, identity=stated or await trio.to_thread.run_sync(_identity_at, folder, abandon_on_cancel=True))


def _identity_at(folder: Path) -> str:
    tree = TreeFinder().nearest(resolved(str(folder)))
    quick = quick_identity(tree)
    return quick if origin_of(quick) else identify(tree)  # The task has the root commits already.


def follow_repositories(context: TaskContext) -> None:
    """Remember the repositories of the user's tasks, the stored ones too, and apply holds under all their names."""
    gate_dir = context.settings.gate_dir

    def note(*tasks: Task) -> None:
        own = (task.spec for task in tasks if task.spec.project and context.is_mine(task.key.requester))
        note_clones(gate_dir, [(identity_of_task(spec), spec.project) for spec in own])

    if gate_dir:
        context.store.note_project, context.store.names_of = note, partial(restricted_by_name, gate_dir)
        if context.settings.carry:  # Older versions did not note which repository has used the files.
            note(*context.store.recent(0))
