"""Copies the output of a detached run that nobody has fetched, before the next run in its workspace can overwrite it.

Call these in a thread.
"""

from __future__ import annotations

import json
import os
import shutil
import stat
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from node.base.system.files import opened_folder
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.tasks.worker.carry import copy_whole
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.workspace.state import read_state
from node.tasks.worker.workspace_parts import CHANGED, DROPPED

_RECORD = "unfetched"


def note_unfetched(workspace: Path, paths: Collection[str]) -> None:
    """Record the files that a detached run has written."""
    (workspace / _RECORD).write_text(json.dumps(sorted(paths)))


def note_fetched(workspace: Path, task: str, paths: Collection[str]) -> None:
    """Take a task's files off that record, if it is the one that the record is about."""
    state = read_state(workspace)
    with suppress(OSError):  # Then they are only saved in vain.
        if state and state.last_task == task and (unfetched := _read(workspace)):
            note_unfetched(workspace, unfetched.difference(paths))


def _read(workspace: Path) -> set[str]:
    with suppress(FileNotFoundError, ValueError):
        return set(json.loads((workspace / _RECORD).read_bytes()))
    return set()


def copy_unfetched(workspace: Path, tree: Path) -> bool:
    """Copy the recorded files to those that are to be set aside; returns False if the disk has no room for them."""
    paths = _read(workspace)
    tops = [top for top in (tree, workspace / CHANGED) if paths and top.is_dir()]
    states = {(top, path): state for top in tops for path, state in find_states(top, paths).items()}
    files = {place: state for place, state in states.items() if stat.S_ISREG(state.st_mode)}
    if files and sum(state.st_size for state in files.values()) + DISK_FREE_BYTES_MIN > shutil.disk_usage(tree).free:
        return False
    for (top, path), state in files.items():
        target = workspace / DROPPED / "files"
        target.mkdir(mode=0o700, parents=True, exist_ok=True)
        with opened_folder(target) as at, suppress(FileExistsError):
            copy_whole(top / path, at, path, state.st_size)
            os.utime(target / path, ns=(state.st_atime_ns, state.st_mtime_ns))  # Its time tells whose output it is.
    (workspace / _RECORD).unlink(missing_ok=True)
    return True
