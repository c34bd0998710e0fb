"""The history that a worker has from earlier tasks. A snapshot is taken before the worker can be asked."""

from __future__ import annotations

import os
from pathlib import Path

from mesh.base.names import NodeId
from node.base.git.edits import parent_of
from node.tasks.state.context import TaskContext


def last_sent_history(context: TaskContext, worker: NodeId, top: Path) -> str:
    """Return the last commit of a work tree that reached a worker with its whole history; empty if none is known."""
    for task in context.store.recent(0):
        tree = task.spec.tree
        if task.worker != worker or task.origin != os.fsencode(top) or tree is None or task.spec.boundary:
            continue
        parent = parent_of(context.folder_of(task.key) / "sent", tree)
        if parent == b"":  # It was sent without its history.
            continue
        if task.started_ms is not None:
            return parent.hex() if parent else tree
        if (task.state, task.reason) == ("refused", "limit"):  # The worker may have deleted its copy.
            break
    return ""
