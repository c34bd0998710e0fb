"""Moves a home that a released version made on macOS out of ``Application Support``, whose space would be in the path
of every task.
"""

from __future__ import annotations

import os
from pathlib import Path

from node.base.home.paths import Home, mac_folders
from node.tasks.launcher.executor_handle import has_executor


def relocate(home: Home, own: str) -> tuple[Home, list[str]]:
    """Rename a locked home, and leave a link for the paths in hooks and repositories, and for an older version.

    Args:
        home: The node's folders; any other than that one is returned as it is.
        own: The user's folder.

    Returns:
        The home to use, and a warning if it must stay for now.
    """
    first, usual = mac_folders(own)
    if home.one_folder or home.data_dir != first:
        return home, []
    if any(map(has_executor, home.tasks_dir.glob("*"))):
        obstacle = "a task or terminal runs"
    elif os.path.islink(first) or os.path.lexists(usual):
        obstacle = f"{first} is a link" if os.path.islink(first) else "that exists"
    else:
        try:
            _move(first, usual)
        except OSError as error:
            obstacle = error.strerror or str(error)
        else:
            return Home(usual, usual, home.log_dir, one_folder=False), []
    return home, [
        "tasks run in a path with a space, which breaks many builds; "
        f"the next start tries again to move the home to {usual} ({obstacle})"
    ]


def _move(first: str, usual: str) -> None:
    Path(usual).parent.mkdir(parents=True, exist_ok=True)
    os.rename(first, usual)
    try:
        os.symlink(usual, first)
    except OSError:
        os.rename(usual, first)
        raise
