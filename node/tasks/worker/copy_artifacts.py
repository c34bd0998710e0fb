"""Copies the files of ``--artifact`` out of an ended task's tree, which the next task may change or delete.

The requester fetches the copies before it takes the result. The tree is untrusted, so no link is followed.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import stat
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO

from node.base.git.bare import IDENTITY
from node.base.git.tree_check import is_git_name
from node.base.messages.output import FILES_MAX, PATH_BYTES_MAX
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.base.system.files import inner_place, opened_folder, read_plain
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.open_at import open_file
from node.tasks.agent.given_login import FILE_BYTES_MAX, LOGIN_FORMS
from node.tasks.state.artifact_archive import SMALL_FILE_BYTES, encode_entry
from node.tasks.state.artifact_folder import (
    ARCHIVE,
    ARTIFACTS,
    NEW_ARTIFACTS,
    finish_artifacts,
    has_archive,
    read_missing,
    record_missing,
)
from node.tasks.state.artifact_links import find_stray_links
from node.tasks.state.artifact_patterns import from_top, matcher
from node.tasks.state.context import TaskContext
from node.tasks.state.missing_artifacts import ALL, Missing
from node.tasks.state.task import Task
from node.tasks.worker.collect_script import RESULT_INDEX
from node.tasks.worker.job import start_folder
from node.tasks.worker.listed_paths import holds_text
from node.tasks.worker.uncollected import tracked_files
from node.tasks.worker.workspace.output import Found, list_files, read_link, read_small_files
from node.tasks.worker.workspace_parts import READY

_LITERAL_START = re.compile(r"[\w./ -]*", re.ASCII)
_WITHOUT_CONTENT = ("link", "special", "git")
"""The causes for which the tree need not stay."""
_ERRORS = {errno.ENOSPC: "worker_full", errno.EDQUOT: "worker_full", errno.ENAMETOOLONG: "long_name"}


def copy_artifacts(context: TaskContext, task: Task) -> bool:
    """Make the copies and record the missing ones, unless that was done. It blocks.

    Returns:
        True if the tree has the only copy of an artifact.
    """
    folder = context.folder_of(task.key)
    try:
        missing = read_missing(folder) if (folder / ARTIFACTS).exists() else _copy_all(context, task, folder)
    except (OSError, ValueError) as error:
        missing = {ALL: _ERRORS.get(getattr(error, "errno", 0), "unreadable")}
    if ALL in missing:
        shutil.rmtree(folder / NEW_ARTIFACTS, ignore_errors=True)
        if not has_archive(folder):
            with suppress(OSError):
                (folder / ARCHIVE).unlink()
        with suppress(OSError):  # Without copies and a record, the requester hears that they are gone.
            record_missing(folder, missing)
    return any(cause not in _WITHOUT_CONTENT for cause in missing.values())


def _copy_all(context: TaskContext, task: Task, folder: Path) -> Missing:
    tree, fresh = folder / "tree", folder / NEW_ARTIFACTS
    patterns = from_top(task.spec.artifacts, bytes(start_folder(tree, task.spec.folder).relative_to(tree)))
    found, missing = _find(folder, task, patterns)
    files = {path: state for path, state in found.items() if stat.S_ISREG(state.st_mode)}
    size_bytes = sum(state.st_size for state in files.values())
    if len(found) + len(missing) > FILES_MAX:
        return {ALL: "too_many"}
    if size_bytes > RESULT_BYTES_MAX:
        return {ALL: "too_large"}
    if size_bytes > max(context.free_bytes(folder) - DISK_FREE_BYTES_MIN, 0):
        return {ALL: "worker_full"}
    if context.probe.found.is_seatbelt and not task.spec.access.as_me:
        missing |= dict.fromkeys(_linked_from_outside(tree, files), "hard_link")
    logins = (read_plain(folder / LOGIN_FORMS, FILE_BYTES_MAX) or b"").splitlines()
    shutil.rmtree(fresh, ignore_errors=True)
    (folder / ARCHIVE).unlink(missing_ok=True)
    fresh.mkdir(mode=0o700)
    with opened_folder(tree) as top:
        small = {path for path in files.keys() - missing.keys() if files[path].st_size < SMALL_FILE_BYTES}
        large = files.keys() - missing.keys() - small
        if small:
            with open(folder / ARCHIVE, "xb", 1 << 20, opener=partial(os.open, mode=0o600)) as archive:
                missing |= _archive(top, small, archive, logins)
        for path in large:
            if cause := _copy(top, path, fresh / path, logins):
                missing[path] = cause
        links = {path: read_link(top, path) for path in found.keys() - files.keys()}
    copied = files.keys() - missing.keys()
    stray = find_stray_links(links, copied, matcher(patterns))
    for path in links.keys() - stray:
        (fresh / path).parent.mkdir(parents=True, exist_ok=True)
        (fresh / path).symlink_to(links[path])
    if stray:  # A link that git tracks comes with the changes.
        in_result = tracked_files(folder, task, RESULT_INDEX) or tracked_files(folder, task)
        missing |= dict.fromkeys(stray.difference(in_result), "link")
    finish_artifacts(folder, list(map(os.fsencode, (large & copied) | (links.keys() - stray))), missing)
    return missing


def _find(folder: Path, task: Task, patterns: list[str]) -> tuple[Found, Missing]:
    """List the matching files and links, and the other matches.

    With ``--as-me`` older files are still in the tree, and stay out.
    """
    tree, matches = folder / "tree", matcher(patterns)
    starts = tuple("" if one == "." else _LITERAL_START.findall(one)[0] for one in patterns)
    found: Found = {}
    missing: Missing = {}

    def is_skipped(path: str, name: str) -> bool:
        if is_git_name(os.fsencode(name)):
            is_sent = path == ".git" or os.path.lexists(tree / path / IDENTITY)
            if matches(path) and not is_sent:
                missing[path] = "git"
            return True
        return not (path.startswith(starts) or any(start.startswith(f"{path}/") for start in starts))

    since_ns = (folder / READY).stat().st_mtime_ns if task.spec.access.as_me and (folder / READY).exists() else 0
    for path, state in list_files(tree, is_skipped, with_special=True).items():
        if state.st_ctime_ns <= since_ns:
            continue
        if stat.S_ISDIR(state.st_mode):
            may_hide = any("**" in one or one.count("/") > path.count("/") for one in patterns)
            if may_hide or matches(path):
                missing[path] = "unreadable"
        elif not matches(path):
            continue
        elif stat.S_ISREG(state.st_mode) or stat.S_ISLNK(state.st_mode):
            found[path] = state
        else:
            missing[path] = "special"
    return found, missing


def _linked_from_outside(tree: Path, files: Found) -> set[str]:
    """Without mounts of its own, a sandbox could make a hard link to a file that it may not read."""
    linked = {path: state for path, state in files.items() if state.st_nlink > 1}
    in_tree = Counter(state.st_ino for state in list_files(tree, lambda path, name: False).values()) if linked else {}
    return {path for path, state in linked.items() if in_tree.get(state.st_ino) != state.st_nlink}


def _archive(top: int, paths: set[str], archive: IO[bytes], logins: list[bytes]) -> Missing:
    """Write small files into an archive; returns those that cannot be read or hold the agent's login."""
    missing: Missing = {}
    for path, file in read_small_files(top, sorted(map(os.fsencode, paths))):
        if file is None:
            missing[os.fsdecode(path)] = "unreadable"
        elif len(path) > PATH_BYTES_MAX:
            missing[os.fsdecode(path)] = "long_name"
        elif logins and any(login in file.content for login in logins):
            missing[os.fsdecode(path)] = "login"
        else:
            archive.write(encode_entry(path, file.content, bool(file.state.st_mode & stat.S_IXUSR)))
    return missing


def _copy(top: int, path: str, copy: Path, logins: list[bytes]) -> str:
    """Copy a file; returns the cause if it cannot be read or holds the agent's login."""
    try:
        with inner_place(top, os.fsencode(path)) as (at, name):
            if logins and holds_text(open_file(at, os.fsdecode(name)), logins):
                return "login"
            handle = open_file(at, os.fsdecode(name))
    except OSError:
        return "unreadable"
    with open(handle, "rb") as source:
        copy.parent.mkdir(parents=True, exist_ok=True)
        with copy.open("xb") as target:
            os.fchmod(target.fileno(), 0o700 if os.fstat(handle).st_mode & stat.S_IXUSR else 0o600)
            shutil.copyfileobj(source, target, 1 << 20)
    return ""
