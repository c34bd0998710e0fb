"""Finds the history and the file versions that a worker already has from earlier tasks.

A snapshot is taken before the worker can be asked, and nobody is asked about a file again.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.names import NodeId
from node.base.git.bare import object_id
from node.base.git.command import GitFailed
from node.base.git.edits import parent_of
from node.base.git.stored_files import list_stored
from node.base.messages.extra_files import stored_path
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

TREES_MAX = 8
"""Latest trees of a work tree's tasks on one worker that are compared; a file that only older ones had asks again."""
_PATHS_MAX = 200
"""Paths that git is asked for by name; with more it lists the whole tree."""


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


@dataclass(frozen=True, slots=True)
class SentFiles:
    """The files of one work tree that reached one worker, or one of its clusters."""

    context: TaskContext
    worker: NodeId
    cluster: str
    top: Path

    async def in_trees(self, paths: Collection[str]) -> set[str]:
        """Return those of some paths that an earlier task's tree had with their present content."""
        trees: dict[str, Path] = {}
        for task in self._started():
            if task.spec.tree:
                trees.setdefault(task.spec.tree, self.context.folder_of(task.key) / "sent")
        return await self._unchanged(trees, {path: path for path in paths})

    async def in_extra_files(self, mirror: Path, paths: Collection[str]) -> set[str]:
        """Return those of some ``--with`` files that an earlier task had with their present content."""
        extras = (task.spec.extra_files for task in self._started())
        trees = {extra.commit: mirror for extra in extras if extra and extra.commit}
        return await self._unchanged(trees, {stored_path(path): path for path in paths})

    def _started(self) -> list[Task]:
        wanted = (self.worker, self.cluster, os.fsencode(self.top))
        return [
            task
            for task in self.context.store.recent(0)
            if (task.worker, task.spec.cluster, task.origin) == wanted and task.started_ms is not None
        ]

    async def _unchanged(self, trees: Mapping[str, Path], paths: dict[str, str]) -> set[str]:
        """Compare files with commits; ``paths`` maps their names there to those on the disk."""
        sent: dict[str, set[str]] = {}
        for commit, repo in list(trees.items())[:TREES_MAX]:
            if not await trio.Path(repo).is_dir():
                continue
            try:
                listed, _ = await list_stored(
                    self.context.isolated_git, repo, commit, paths if len(paths) <= _PATHS_MAX else ["."]
                )
            except GitFailed:
                continue  # Its objects are gone, so the person is asked.
            for name in paths.keys() & listed.keys():
                sent.setdefault(paths[name], set()).add(listed[name].partition(" ")[2])
        return await trio.to_thread.run_sync(
            lambda: {path for path, ids in sent.items() if _has_id(self.top / path, ids)}
        )


def _has_id(file: Path, ids: set[str]) -> bool:
    sha256 = len(min(ids)) == 64
    try:
        found = file.lstat()
        if not stat.S_ISREG(found.st_mode):
            return object_id("blob", os.fsencode(os.readlink(file)), sha256=sha256) in ids
        start = hashlib.new("sha256" if sha256 else "sha1", b"blob %d\0" % found.st_size, usedforsecurity=False)
        with file.open("rb") as content:
            return hashlib.file_digest(content, lambda: start).hexdigest() in ids
    except OSError:
        return False
