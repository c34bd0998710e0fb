"""Finds the tracked files that not everybody may read, without looking at every file for each snapshot.

A ``chmod`` changes a file's ctime, and git lists the file as changed until it writes the index again. So an answer
holds for all unchanged files as long as the index stays.
"""

from __future__ import annotations

import os
from pathlib import Path

import trio

from node.base.git.command import Git
from node.base.git.empty_folders import folders_above
from node.base.git.repository import Repository, remember
from node.base.system.files import opened_user_folder

SETTLED_NS = 2_000_000_000
"""Git compares whole seconds, so it can miss a write or a ``chmod`` just after the index was written."""
USUAL_MODES = (0o644, 0o664, 0o755, 0o775, 0o777)


async def list_restricted(git: Git, repository: Repository, tracked: list[bytes], index_ns: int) -> list[bytes]:
    """List the unchanged files with an unusual mode, and all folders; ``index_ns`` as in a ``Snapshot``."""
    known = git.restricted.get(repository.top)
    if known is not None and known[0] == index_ns:
        return known[1]
    paths = await trio.to_thread.run_sync(_search, repository.top, tracked)
    remember(git.restricted, repository.top, (index_ns, paths))
    return paths


def _search(top: Path, tracked: list[bytes]) -> list[bytes]:
    paths = list(folders_above(tracked))
    with opened_user_folder(top) as at:
        for path in tracked:
            try:
                is_usual = os.lstat(path, dir_fd=at).st_mode & 0o777 in USUAL_MODES
            except OSError:  # Its folder may come back.
                is_usual = False
            if not is_usual:
                paths.append(path)
    return paths
