"""Finds the folders of a work tree that a checkout would lack, because git stores only files."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from pathlib import Path

import trio

from node.base.git.command import Git, GitFailed
from node.base.git.tree_check import DEPTH_MAX, BadTree, check_path
from node.base.messages.extra_files import MACHINE_BOUND

SEARCHED_MAX = 5_000
"""Untracked folders after which the search goes no deeper; far more than a task can be given."""
_NONE_IGNORED = 1


async def find_empty_folders(
    git: Git, top: Path, untracked_folders: Collection[bytes], untracked_files: Collection[bytes], *, is_sparse: bool
) -> list[bytes]:
    """List the folders that git does not ignore and that have no file to send; of nested ones only the innermost.

    Args:
        git: Runs git with the user's own configuration.
        top: Top of the work tree.
        untracked_folders: The outermost folders that are not ignored and have no tracked file.
        untracked_files: The files that are sent without being tracked.
        is_sparse: As for :func:`find_ignored`.
    """
    with_files = folders_above(untracked_files)
    empty: list[bytes] = []
    level = list(untracked_folders)
    searched = 0
    for _ in range(DEPTH_MAX):
        if not level:
            break
        searched += len(level)
        without_files, subfolders = await trio.to_thread.run_sync(_read_level, top, level, with_files)
        empty += without_files
        if searched > SEARCHED_MAX:
            break
        unknown = [folder for folder in subfolders if folder not in with_files]
        ignored = await find_ignored(git, top, unknown, is_sparse=is_sparse)
        level = [folder for folder in subfolders if folder not in ignored]
    return sorted(set(empty) - folders_above(empty))


def folders_above(paths: Collection[bytes]) -> set[bytes]:
    """Return all folders in which some relative paths lie."""
    folders: set[bytes] = set()
    for path in paths:
        folder = path.rpartition(b"/")[0]
        while folder and folder not in folders:
            folders.add(folder)
            folder = os.path.dirname(folder)
    return folders


def _read_level(top: Path, level: list[bytes], with_files: set[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Return those of some folders that have no file to send, and the subfolders to search next."""
    without_files = []
    subfolders = []
    for folder in level:
        try:
            check_path(folder)
            with os.scandir(os.path.join(os.fsencode(top), folder)) as entries:
                is_folder = {entry.name: entry.is_dir(follow_symlinks=False) for entry in entries}
        except (BadTree, OSError):
            continue
        if folder not in with_files:
            # Caches and virtual environments ignore themselves by a file of their own, which is then not sent.
            if b".gitignore" in is_folder or b".git" in is_folder or b"pyvenv.cfg" in is_folder:
                continue
            if os.fsdecode(os.path.basename(folder)) in MACHINE_BOUND:
                continue
            without_files.append(folder)
        subfolders += [folder + b"/" + name for name in is_folder if is_folder[name]]
    return without_files, subfolders


async def find_ignored(
    git: Git, top: Path, paths: Collection[bytes], *, is_sparse: bool = False, env: Mapping[str, str] | None = None
) -> set[bytes]:
    """Return those of some paths that git's rules ignore.

    With ``is_sparse``, git also reads the rules that only its index has, which is slow for many paths.
    """
    if not paths:
        return set()
    # After "./", a colon at the start of a name is no pathspec magic.
    feed = b"".join(b"./" + path + b"\0" for path in paths)
    try:
        options = () if is_sparse else ("--no-index",)
        listed = await git.run(["check-ignore", *options, "-z", "--stdin"], cwd=top, env=env, feed=feed)
    except GitFailed as failed:
        if failed.code != _NONE_IGNORED:
            raise
        return set()
    return {path.removeprefix(b"./") for path in listed.split(b"\0")[:-1]}
