"""Spare work tree: a checkout made in advance, after a task, for the next task of the same repository.

For that task git only writes the files that differ. The spare lies in the repository's mirror, where no task can write,
and each one is used by a single task. Tasks with a setup script do not use it: build tools compare the times of cached
files with those of the tree.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from node.base.git.command import GitFailed
from node.base.git.unpack import FOLDER_MODE, TAKE_CONFIG, count_tree
from node.base.messages.tasks import has_setup, packed_commit
from node.base.system.free_space import DISK_FREE_BYTES_MIN
from node.base.system.remove import remove_parts
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.worker.setup_cache.relocate import HALF

INDEX_BYTES_MIN = 32 << 10
"""Size of the index of a tree for which a spare is made, about 300 files; a smaller one is checked out as fast."""
TREE_BYTES_MAX = 1 << 30
"""Total size of the files of a tree; for a larger one no spare is made."""
SPARE = "spare"

_log = logging.getLogger(__name__)


async def take_spare_tree(context: TaskContext, task: Task) -> None:
    """Move the spare into a task's folder, where :func:`node.base.git.unpack.check_out` updates it.

    Args:
        context: Shared dependencies of the task code.
        task: A task with a received tree that is not checked out yet.
    """
    mirror, folder = context.mirror_of(task), context.folder_of(task.key)
    if mirror is None or has_setup(task.spec) or not (mirror.folder / SPARE).exists():
        return
    taken = folder / SPARE
    try:
        (mirror.folder / SPARE).rename(taken)
        # Up to version 0.4.0, the files of a spare were private.
        has_usual_modes = (taken / "tree").stat().st_mode & 0o777 == FOLDER_MODE
        if has_usual_modes and await _same_attributes(context, folder, str(task.spec.tree)):
            # Without its files, the index alone does no harm: git writes every file that is missing.
            (taken / "index").rename(folder / "repo" / "index")
            (taken / "tree").rename(folder / "tree")
    except OSError as error:
        _log.info("the spare work tree of %s cannot be used: %s", mirror.folder, error)
    await remove_parts(folder, (SPARE,))


async def _same_attributes(context: TaskContext, folder: Path, commit: str) -> bool:
    """Check that a commit converts files as the spare did; git does not write unchanged files again after a change of
    their attributes.
    """
    env = {"GIT_INDEX_FILE": str(folder / SPARE / "index")}
    try:
        args = ["diff-index", "--cached", "--quiet", commit, "--", ":(glob)**/.gitattributes"]
        await context.isolated_git.run(args, git_dir=folder / "repo", env=env)
    except (GitFailed, Refused):
        return False
    return True


def deserves_spare_tree(context: TaskContext, task: Task) -> bool:
    """Check whether a task's tree, which is checked out, is large enough for a spare."""
    with suppress(OSError):
        return (
            not has_setup(task.spec)
            and (context.folder_of(task.key) / "repo" / "index").stat().st_size >= INDEX_BYTES_MIN
        )
    return False


async def prepare_spare_tree(context: TaskContext, task: Task) -> None:
    """Check a task's commit out once more, for the next task.

    If cancelled: there is no spare.
    """
    mirror, commit = context.mirror_of(task), packed_commit(task.spec)
    if mirror is None or commit is None or not mirror.has_tree(commit) or (mirror.folder / SPARE).exists():
        return
    name = f"{HALF}{SPARE}"
    fresh = mirror.folder / name
    try:
        # Of tasks that end together, only the first one makes a spare.
        fresh.mkdir(mode=0o700)
    except OSError:
        return
    env = {"GIT_DIR": str(mirror.folder), "GIT_INDEX_FILE": str(fresh / "index"), "GIT_WORK_TREE": str(fresh / "tree")}
    with context.mirrors.keeping(mirror.folder):
        try:
            bytes_max = min(TREE_BYTES_MAX, context.free_bytes(mirror.folder) - 2 * DISK_FREE_BYTES_MIN)
            if (await count_tree(context.isolated_git, mirror.folder, commit)).file_bytes > bytes_max:
                return
            (fresh / "tree").mkdir()
            (fresh / "tree").chmod(FOLDER_MODE)
            async with context.isolated_git.for_checkout().open(
                ["read-tree", "-u", "--reset", commit], cwd=fresh / "tree", env=env, config=TAKE_CONFIG, wrap=("nice",)
            ):
                pass
            # Git reads all files again that are as new as the index, in case they changed in the same second. Nothing
            # changes a spare.
            later_s = (fresh / "index").stat().st_mtime + 2
            os.utime(fresh / "index", (later_s, later_s))
            fresh.rename(mirror.folder / SPARE)
        except (MeshError, OSError) as fault:
            _log.info("no spare work tree was made in %s: %s", mirror.folder, fault)
        finally:
            with trio.CancelScope(shield=True):
                await remove_parts(mirror.folder, (name,))
