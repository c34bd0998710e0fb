"""Shows the paths of ``--with`` that begin with ``../`` beside a task's tree.

The folder above the tree is the task's own. A sandbox with mounts shows them beside the tree's fixed path, so that they
can have any name. Without one they are moved into the task's folder, since package managers would resolve a link.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from unicodedata import normalize

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.messages.extra_files import BESIDE, ExtraFiles
from node.tasks.launcher.executor_handle import OWN_FOLDERS
from node.tasks.launcher.mounts import Bind
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.project_environment import project_folder
from node.tasks.worker.setup_script import INSIDE_TREE

EXTRA = "with"
"""Folder in a task's folder for all that belongs to ``--with``."""
_SPREAD = "spread"
_OWN_NAMES = (
    *OWN_FOLDERS,
    *("repo", "workspace", "tools", "environment", "second", "name", "notes", "conversation", "parcel", "report"),
    *("lock", "news", "orders", "input", "stdin", "birth", "trouble", "log", "exit", "result", "fetched"),
    *("uncollected", "changes", "sent", "back", "artifacts", "prepared", "ran-in", "left", "hidden"),
)
"""Names that a task's folder can contain, without their endings."""


def is_own_name(name: str) -> bool:
    """Check whether a name could be that of a part of a task's folder, on any disk."""
    return normalize("NFKC", name).casefold().partition(".")[0] in _OWN_NAMES


def has_siblings(task: Task) -> bool:
    """Check whether anything lies beside a task's tree."""
    return bool(_names(task))


def check_siblings(context: TaskContext, task: Task) -> None:
    """Refuse a task with a sibling whose place is not free; ``context`` is the task's own."""
    for name in _names(task):
        if context.has_mounts:
            if name != project_folder(task):
                continue
            why = "the tree has the project's name there; rename the folder"
        elif not context.is_mine(task.key.requester):
            why = "that needs bubblewrap there"
        elif is_own_name(name):
            why = "without bubblewrap, HiveMesh needs that name there; rename the folder"
        else:
            continue
        raise Refused(f"../{escaped_exactly(name)} cannot lie beside the tree: {why}", reason="path")


def spread_siblings(context: TaskContext, task: Task) -> None:
    """Move the written siblings into the task's folder, unless mounts show them; raises Refused or OSError."""
    check_siblings(context, task)
    folder, names = context.folder_of(task.key), _names(task)
    for name in names:
        source = folder / EXTRA / BESIDE / name
        # A mount would follow a link to any folder of this machine.
        if source.is_symlink() or (not context.has_mounts and os.path.lexists(folder / name)):
            raise Refused(f"../{escaped_exactly(name)} cannot lie beside the tree; rename it", reason="path")
        if not source.exists():
            source.mkdir(parents=True)
    if names and not context.has_mounts:
        (folder / EXTRA / _SPREAD).touch()
        for name in names:
            (folder / EXTRA / BESIDE / name).rename(folder / name)


def gather_siblings(folder: Path, extra: ExtraFiles) -> None:
    """Undo :func:`spread_siblings`; raises OSError."""
    if (folder / EXTRA / _SPREAD).exists():
        for name in extra.siblings:
            with suppress(FileNotFoundError):
                (folder / name).rename(folder / EXTRA / BESIDE / name)
        (folder / EXTRA / _SPREAD).unlink()


def sibling_binds(context: TaskContext, task: Task) -> Iterator[Bind]:
    """Yield the mounts for a task's siblings. They are writable, since installs build in them."""
    folder = context.folder_of(task.key)
    for name in _names(task):
        if not context.has_mounts:
            yield Bind(str(folder / name), writable=True)
            continue
        source = str(folder / EXTRA / BESIDE / name)
        yield Bind(source, f"{INSIDE_TREE}/{name}", writable=True)
        if not is_own_name(name):
            yield Bind(source, str(folder / name), writable=True)


def _names(task: Task) -> list[str]:
    extra = task.spec.extra_files
    return extra.siblings if extra and extra.commit else []
