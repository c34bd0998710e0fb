"""Copies the files of ``--artifact`` out of an ended task's tree, which the next task may change or delete.

The requester fetches the copies before it takes the result. The tree is untrusted, so no link is followed.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
from collections import Counter
from pathlib import Path

from node.base.git.tree_check import is_git_name
from node.base.messages.output import FILES_MAX
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.base.system.files import inner_place, opened_folder, read_plain
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file
from node.tasks.agent.given_login import FILE_BYTES_MAX, LOGIN_FORMS
from node.tasks.state.artifact_folder import ARTIFACTS, NEW_ARTIFACTS, finish_artifacts
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.job import start_folder
from node.tasks.worker.listed_paths import holds_text
from node.tasks.worker.workspace.output import Found, list_files
from node.tasks.worker.workspace_parts import READY

_ALL = ["all artifacts"]
_LITERAL_START = re.compile(r"[\w./ -]*", re.ASCII)


def copy_artifacts(context: TaskContext, task: Task) -> tuple[list[str], str]:
    """Make the copies, unless that was done; returns the files that could not be copied, and a note. It blocks."""
    folder = context.folder_of(task.key)
    if (folder / ARTIFACTS).exists():
        return [], ""
    fresh = folder / NEW_ARTIFACTS
    try:
        found = _find(folder, task)
        files = {path: state for path, state in found.items() if not stat.S_ISLNK(state.st_mode)}
        note = "symbolic links among the artifacts were left out. " if len(files) < len(found) else ""
        room_bytes = min(RESULT_BYTES_MAX, context.free_bytes(folder) - DISK_FREE_BYTES_MIN)
        if len(files) > FILES_MAX or sum(state.st_size for state in files.values()) > max(room_bytes, 0):
            return _ALL, note
        left_out = set()
        if context.probe.found.is_seatbelt and not task.spec.access.as_me:
            left_out = _linked_from_outside(folder / "tree", files)
        logins = (read_plain(folder / LOGIN_FORMS, FILE_BYTES_MAX) or b"").splitlines()
        shutil.rmtree(fresh, ignore_errors=True)
        fresh.mkdir(mode=0o700)
        with opened_folder(folder / "tree") as top:
            left_out |= {path for path in files.keys() - left_out if not _copy(top, path, fresh / path, logins)}
        finish_artifacts(folder, files.keys() - left_out)
    except (OSError, ValueError):
        shutil.rmtree(fresh, ignore_errors=True)
        return _ALL, ""
    return sorted(left_out), note


def _find(folder: Path, task: Task) -> Found:
    """List the matches. With ``--as-me`` older files are still in the tree, and stay out."""
    tree = folder / "tree"
    patterns = from_top(task.spec.artifacts, bytes(start_folder(tree, task.spec.folder).relative_to(tree)))
    starts = tuple("" if one == "." else _LITERAL_START.findall(one)[0] for one in patterns)

    def is_skipped(path: str, name: str) -> bool:
        may_match = path.startswith(starts) or any(start.startswith(f"{path}/") for start in starts)
        return not may_match or is_git_name(os.fsencode(name))

    matches = matcher(patterns)
    since_ns = (folder / READY).stat().st_mtime_ns if task.spec.access.as_me and (folder / READY).exists() else 0
    found = list_files(tree, is_skipped)
    return {path: state for path, state in found.items() if state.st_ctime_ns > since_ns and matches(path)}


def _linked_from_outside(tree: Path, files: Found) -> set[str]:
    """Without mounts of its own, a sandbox could make a hard link to a file that it may not read."""
    linked = {path: state for path, state in files.items() if state.st_nlink > 1}
    in_tree = Counter(state.st_ino for state in list_files(tree, lambda path, name: False).values()) if linked else {}
    return {path for path, state in linked.items() if in_tree.get(state.st_ino) != state.st_nlink}


def _copy(top: int, path: str, copy: Path, logins: list[bytes]) -> bool:
    """Copy a file, unless it cannot be read or holds the agent's login."""
    try:
        with inner_place(top, os.fsencode(path)) as (at, name):
            if logins and holds_text(open_file(at, os.fsdecode(name)), logins):
                return False
            handle = open_file(at, os.fsdecode(name))
    except OSError:
        return False
    with open(handle, "rb") as source:
        copy.parent.mkdir(parents=True, exist_ok=True)
        with copy.open("xb") as target:
            os.fchmod(target.fileno(), 0o700 if os.fstat(handle).st_mode & stat.S_IXUSR else 0o600)
            shutil.copyfileobj(source, target, 1 << 20)
    return True
