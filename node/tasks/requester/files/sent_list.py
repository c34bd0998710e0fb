"""Lists the ignored files that a task got or would get, folded by folder."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from node.base import replies
from node.base.git.command import GitFailed
from node.base.git.stored_files import list_stored
from node.base.messages.extra_files import EMPTY_MARK, INSIDE, shown_path
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

ROWS_MAX = 40
"""Rows of a list, beyond which no further folder is opened."""
OPENED_MAX = 8
"""Entries of a folder up to which it is opened."""


async def list_sent(context: TaskContext, task: Task, *, is_folded: bool) -> list[replies.SentPath] | None:
    """List the ignored files of a task that got its folder as it is; None if they are no longer stored."""
    mirror, extra = context.extra_mirror_of(task), task.spec.extra_files
    if mirror is None or extra is None or not mirror.has_tree(extra.commit):
        return None
    try:
        stored = await list_stored(context.isolated_git, mirror.folder, extra.commit, [INSIDE])
    except GitFailed:
        return None
    paths = [shown_path(path).removesuffix(EMPTY_MARK) for path in stored.entries]
    if is_folded:
        return fold_paths(paths)
    return [{"path": path, "files": 1} for path in paths]


def fold_paths(paths: Iterable[str]) -> list[replies.SentPath]:
    """Join files by their folders, and open the small folders from the top down."""
    rows = _entries("", paths)
    waiting = list(rows)
    for path in waiting:  # It grows.
        if not path.endswith("/") or rows[path] == [path]:
            continue
        inner = _entries(path, rows[path])
        if len(inner) == 1 or (len(inner) <= OPENED_MAX and len(rows) + len(inner) <= ROWS_MAX):
            del rows[path]
            rows |= inner
            waiting += inner
    return [{"path": path, "files": len(files)} for path, files in sorted(rows.items())]


def _entries(folder: str, paths: Iterable[str]) -> dict[str, list[str]]:
    """Group the paths below a folder by its entries."""
    entries = defaultdict[str, list[str]](list)
    for path in paths:
        name, slash, _ = path.removeprefix(folder).partition("/")
        entries[folder + name + slash].append(path)
    return dict(entries)
