"""Finds the checkout of a folder, without trusting the files in a sandbox's tree to say where its repository is."""

from __future__ import annotations

import os

from node.base.projects.work_tree import TreeFinder, WorkTree, is_within, resolved


class TaskTree(WorkTree):
    """The tree in a task's folder. Its repository is the one beside it, whatever the task has written into ``.git``."""

    def __init__(self, top: str) -> None:
        self.top, self.linked = top, ""
        self.git_dir = self.common_dir = os.path.join(os.path.dirname(top), "repo")


def find_checkout(tasks: str, folder: str) -> WorkTree | None:
    """Return the checkout around a folder; below the folder of the tasks, only the tree of a task counts."""
    real, tasks = resolved(folder), resolved(tasks)
    if not real.startswith("/") or not os.path.isdir(real):
        return None
    if is_within(real, tasks):
        names = real[len(tasks) :].split("/")[1:3]
        own = TaskTree(os.path.join(tasks, *names))
        return own if names[1:] == ["tree"] and os.path.isdir(own.git_dir) else None
    tree = TreeFinder().nearest(real)
    return tree if tree.git_dir else None
