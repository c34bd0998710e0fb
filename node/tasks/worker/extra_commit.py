"""Reads the commit with a task's files of ``--with``. Most runs bring the same as the last, so that is remembered."""

from __future__ import annotations

from pathlib import Path

from node.base.git.snapshot import LISTED_BYTES_MAX
from node.base.git.stored_files import StoredFiles, list_stored
from node.base.messages.extra_files import TIMES, ExtraFiles
from node.tasks.state.context import TaskContext
from node.tasks.worker.siblings import EXTRA


async def read_extra_commit(context: TaskContext, folder: Path, extra: ExtraFiles) -> tuple[StoredFiles, bytes]:
    """Return the files, by their paths in the commit, and the lines of TIMES.

    Raises:
        GitFailed: The repository in the task's folder cannot be read.
    """
    key = extra.commit, extra.has_times
    if key in context.extra_commits:
        return context.extra_commits[key]
    git, repo = context.isolated_git, folder / EXTRA / "repo"
    stored = await list_stored(git, repo, extra.commit)
    files = stored.entries
    pieces = [files.pop(path) for path in list(files) if extra.has_times and path.startswith(f"{TIMES}/")]
    times = b""
    if pieces:
        feed = "".join(f"{entry.split()[-1]}\n" for entry in pieces).encode()
        times = await git.run(["cat-file", "--batch="], git_dir=repo, feed=feed, stdout_bytes_max=LISTED_BYTES_MAX)
        times = times.replace(b"\0\n\n", b"\0").strip(b"\n")  # Git puts each file between two line ends.
    context.extra_commits.clear()
    context.extra_commits[key] = stored, times
    return stored, times
