"""Keeps what tasks have changed in the files that a clone's answer sends, such as a database, from run to run.

Between two tasks these files wait in a part of the workspace that no sandbox shows. A record names the sent version
that each was made from, and it is used only as long as that version is sent. They are only copies, so whatever
discards a workspace sets them aside. Call these in a thread.
"""

from __future__ import annotations

import hashlib
import json
import os
import stat
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from node.base.git.stored_files import blob_hash
from node.base.system.files import inner_place, opened_folder
from node.base.system.open_at import open_file
from node.tasks.state.left_output import folders_of
from node.tasks.worker.listed_paths import delete_empty_folders, delete_paths, find_states, move_files
from node.tasks.worker.workspace_parts import CHANGED, DROPPED
from node.undo.build_output import is_tool_file

_RECORD = "changed.json"
OF_TYPESCRIPT = (".js", ".mjs", ".cjs", ".jsx", ".map", ".d.ts", ".d.mts", ".d.cts", ".tsbuildinfo")


def read_changed(workspace: Path) -> dict[str, str]:
    """Return the sent version of each changed or deleted file, as git's mode and id, by its path in the tree."""
    try:
        return dict(json.loads((workspace / _RECORD).read_bytes()))
    except FileNotFoundError:
        return {}


def changed_from(workspace: Path, versions: Mapping[str, str]) -> set[str]:
    """Return the files that were changed or deleted in a workspace, starting from the given versions."""
    try:
        return {path for path, version in read_changed(workspace).items() if versions.get(path) == version}
    except (OSError, ValueError):  # The task that takes this workspace gives it up.
        return set()


def keep_changed(workspace: Path, tree: Path, changed: Mapping[str, str], deleted: Mapping[str, str]) -> None:
    """Take changed files out of a tree, and record them and the deleted ones, each with its sent version."""
    _write_record(workspace, {**read_changed(workspace), **changed, **deleted})
    if changed:
        move_files(tree, workspace / CHANGED, changed)


def _write_record(workspace: Path, versions: Mapping[str, str]) -> None:
    (workspace / _RECORD).unlink(missing_ok=True)
    if versions:
        (workspace / _RECORD).write_text(json.dumps(versions))


def drop_outdated(workspace: Path, sent: Mapping[str, str]) -> dict[str, str]:
    """Move the files that are sent in another version now, or not at all, to DROPPED; returns the others' record."""
    record = read_changed(workspace)
    outdated = {path for path, version in record.items() if sent.get(path) != version}
    if not outdated:
        return record
    if any(path.endswith(".tsbuildinfo") for path in outdated):  # It describes the output that comes with it.
        outdated.update(path for path in record if path.endswith(OF_TYPESCRIPT))
    return drop_changes(workspace, outdated, sent)


def drop_changes(workspace: Path, outdated: Collection[str], sent: Mapping[str, str]) -> dict[str, str]:
    """Do as :func:`drop_outdated` does, for some files."""
    if (workspace / CHANGED).is_dir():
        there = find_states(workspace / CHANGED, outdated)
        # Its user may have fetched it, and then it is no only copy.
        fetched = [path for path in there if path in sent and _has_id(workspace / CHANGED, path, sent[path].split()[1])]
        replaceable = {*fetched, *filter(is_tool_file, there)}
        delete_paths(workspace / CHANGED, replaceable)
        if only_copies := there.keys() - replaceable:
            move_files(workspace / CHANGED, workspace / DROPPED / "files", only_copies)
        delete_empty_folders(workspace / CHANGED, folders_of(there))
    record = {path: version for path, version in read_changed(workspace).items() if path not in outdated}
    _write_record(workspace, record)
    return record


def _has_id(top: Path, path: str, object_id: str) -> bool:
    with opened_folder(top) as start, inner_place(start, os.fsencode(path)) as (at, name):
        return blob_id_of(at, os.fsdecode(name)) == object_id


def put_changed(workspace: Path, path: str, at: int) -> None:
    """Move a changed file into its open folder in the tree; a deleted one stays missing."""
    with (
        suppress(FileNotFoundError),
        opened_folder(workspace / CHANGED) as top,
        inner_place(top, os.fsencode(path)) as (kept, name),
    ):
        if stat.S_ISREG(os.lstat(name, dir_fd=kept).st_mode):
            os.rename(name, name, src_dir_fd=kept, dst_dir_fd=at)


def blob_id_of(at: int, name: str) -> str:
    """Return git's id of a file in an open folder; empty if it cannot be read."""
    with suppress(OSError), open(open_file(at, name), "rb") as file:
        return hashlib.file_digest(file, lambda: blob_hash(os.fstat(file.fileno()).st_size)).hexdigest()
    return ""
