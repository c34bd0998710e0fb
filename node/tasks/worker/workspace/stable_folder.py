"""Gives the tasks of one workspace the same folder, since build output contains the absolute paths of tree and home.

A task's folder has the workspace's name while the task runs. A link in it holds its own name, in case of a crash.
"""

from __future__ import annotations

import logging
import os
import re
from contextlib import suppress
from pathlib import Path

from mesh.base.names import base32
from node.base.system.files import opened_folder
from node.base.system.open_at import create_file
from node.tasks.launcher.executor_handle import has_executor
from node.tasks.state.context import TaskContext
from node.tasks.state.task import FOLDER_CHARS, FOLDER_PATTERN, Key, folder_name

SUFFIX = "-00"
"""End of such a name; no attempt at a task has this number."""
_OWN_NAME = "name"
WORKSPACE_NAME = "ran-in"

_log = logging.getLogger(__name__)


def own_name(folder: Path) -> str:
    """Return the name that a task's folder has when the task does not run; its present one if that is unknown."""
    with suppress(OSError):
        if folder.name.endswith(SUFFIX) and re.fullmatch(FOLDER_PATTERN, name := os.readlink(folder / _OWN_NAME)):
            return name
    return folder.name


def workspace_name(folder: Path) -> str:
    """Return the name of the workspace that a task has or had; empty without one."""
    with suppress(OSError):
        if re.fullmatch(FOLDER_PATTERN, name := os.readlink(folder / WORKSPACE_NAME)):
            return name
    return ""


def move_in(context: TaskContext, key: Key, name: str) -> None:
    """Rename a task's folder; raises OSError."""
    folder = context.folder_of(key)
    (folder / _OWN_NAME).symlink_to(folder.name)
    (folder / WORKSPACE_NAME).symlink_to(name)
    context.renamed[folder.name] = folder.rename(folder.with_name(name))


def move_back(context: TaskContext, key: Key) -> None:
    """Give a task's folder its own name again, if it has another."""
    if (folder := context.renamed.get(name := folder_name(key))) is None:
        return
    try:
        _rename(folder, name)
    except OSError as error:
        _log.warning("%s keeps its name until the next start: %s", folder, error.strerror)
    else:
        del context.renamed[name]


def _rename(folder: Path, name: str) -> None:
    """Rename a task's folder, and let its tree find its repository there, since uncollected work stays."""
    moved = folder.rename(folder.with_name(name))
    with suppress(OSError), opened_folder(moved / "tree") as tree:
        os.unlink(".git", dir_fd=tree)
        with create_file(tree, ".git") as file:
            file.write(os.fsencode(f"gitdir: {moved}/repo\n"))


def find_renamed(context: TaskContext) -> None:
    """Find the folders that were renamed when the node stopped; call it before any folder of a task is used."""
    for name in os.listdir(context.folder):
        if not (name.endswith(SUFFIX) and re.fullmatch(FOLDER_PATTERN, name)):
            continue
        folder = context.folder / name
        if (own := own_name(folder)) == name:
            own = base32(context.entropy(16))[:FOLDER_CHARS]  # The clean-up sets the work of an unknown task aside.
        if not has_executor(folder):
            with suppress(OSError):
                _rename(folder, own)
                continue
        context.renamed[own] = folder
