"""Finds work in a task's directory that may exist nowhere else: a tree, or a result that nobody has taken. The
directory is untrusted.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from node.base.system.files import opened_folder, opened_inner
from node.base.system.open_at import read_file
from node.tasks.state.artifact_folder import ARTIFACTS, has_archive
from node.tasks.state.result import HEAD_BYTES_MAX, BadResult, ResultHeader, read_result_head_untrusted
from node.tasks.worker.workspace_parts import IGNORED_FILES, OTHER_FILES

FETCHED = "fetched"
"""Empty file that tells, also without the database, that the requester has stored the result."""
BUNDLE = "changes.bundle"
PATCH = "changes.patch"


def has_files(folder: Path, name: str, inode: int = 0) -> bool:
    """Return whether a directory in a task's directory has something in it; no link is followed."""
    with suppress(OSError), opened_folder(folder, inode) as at:
        try:
            with opened_inner(at, name) as inner, os.scandir(inner) as entries:
                return any(entries)
        except PermissionError:
            return True
    return False


def has_artifacts(folder: Path) -> bool:
    """Check for artifacts in a task's directory; a worker's copies count only until they were fetched."""
    return _stores_artifacts(folder) and not os.path.lexists(folder / FETCHED)


def _stores_artifacts(folder: Path) -> bool:
    return has_files(folder, ARTIFACTS) or has_archive(folder)


def untaken_result(folder: Path, inode: int = 0) -> ResultHeader | None:
    """Return the header of a result with files that was neither fetched from this machine nor imported on it."""
    return None if os.path.lexists(folder / FETCHED) else stored_result(folder, inode)


def stored_result(folder: Path, inode: int = 0) -> ResultHeader | None:
    """Return the header of a task's result, if that has files or artifacts."""
    with suppress(OSError), opened_folder(folder, inode) as at:
        data = read_file(at, "result", HEAD_BYTES_MAX)
        for id_chars in (40, 64):
            with suppress(BadResult):
                head = read_result_head_untrusted(data, id_chars=id_chars)
                return head if head.tip or head.unmerged or head.artifacts or _stores_artifacts(folder) else None
    return None


def bundle_start(refs: Mapping[str, str]) -> bytes:
    """Return the header that makes a pack a git bundle with some commits by the names of their refs
    (gitformat-bundle).
    """
    version = (
        "# v3 git bundle\n@object-format=sha256\n"
        if any(len(commit) == 64 for commit in refs.values())
        else "# v2 git bundle\n"
    )
    return os.fsencode(version + "".join(f"{commit} {name}\n" for name, commit in refs.items()) + "\n")


def parts_with_work(folder: Path) -> list[str]:
    """List the parts of a task's directory that hold its work, after ``bundle_result``; ``sent`` is the base of a
    bundle.
    """
    names = [
        *("tree", "repo") * has_files(folder, "tree"),
        *(BUNDLE, PATCH, "sent") * os.path.lexists(folder / BUNDLE),
        ARTIFACTS,
        IGNORED_FILES,
        OTHER_FILES,
    ]
    return [name for name in names if os.path.lexists(folder / name)]


def has_restored_files(folder: Path, inode: int = 0) -> bool:
    """Return whether ``undo`` has put saved files back into a task's directory, where the user may edit them."""
    return any(has_files(folder, name, inode) for name in (IGNORED_FILES, OTHER_FILES))


def has_work(folder: Path, inode: int = 0) -> bool:
    """Return whether a task's directory has a tree, an untaken result or restored files."""
    return (
        has_files(folder, "tree", inode)
        or untaken_result(folder, inode) is not None
        or has_restored_files(folder, inode)
    )
