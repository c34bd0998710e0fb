"""What a task's setup and result need to know of its workspace: where it lies, and how to reject it."""

from __future__ import annotations

WORKSPACE = "workspace"
"""Folder in a task's folder that no sandbox shows. It becomes the kept workspace."""
READY = f"{WORKSPACE}/ready"
"""File in a task's folder that is older than all that the task writes, and not older than anything else in its tree."""
DROPPED = "dropped"
"""Folder in a workspace whose ``files`` has the output that was taken out of the tree, until that is set aside."""
CHANGED = "changed"
"""Folder in a workspace with the sent files that tasks have changed, while no task runs."""
IGNORED_FILES, OTHER_FILES = "left.ignored", "left.other"
"""Folders in a task's folder where ``undo`` puts back the files of a task that no workspace has."""


class UnusableWorkspace(Exception):
    """A workspace could give a stale result; the text says why, for the user."""
