"""The paths of its tree that an agent's sandbox covers. They are stored, because a terminal can start again."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from node.base.git.command import split_paths
from node.tasks.launcher.mounts import Bind

HIDDEN = "hidden"
"""Folder in a task's folder, with the list and an empty folder."""


def store_hidden(folder: Path, paths: Iterable[str]) -> None:
    """Store paths from the top of the tree; folders have a final slash. Raises OSError."""
    (folder / HIDDEN / "empty").mkdir(parents=True, exist_ok=True)
    (folder / HIDDEN / "list").write_bytes(os.fsencode("".join(f"{path}\0" for path in sorted(paths))))


def load_hidden(folder: Path) -> list[str]:
    """Return these paths; raises OSError."""
    if not (folder / HIDDEN).exists():
        return []
    return split_paths((folder / HIDDEN / "list").read_bytes())


def hiding_binds(folder: Path, paths: Sequence[str], trees: Iterable[str]) -> list[Bind]:
    """Cover some paths at each place of the tree. A device cannot be opened on such a mount."""
    empty = str(folder / HIDDEN / "empty")
    return [
        Bind(empty if path.endswith("/") else os.devnull, f"{tree}/{path.removesuffix('/')}")
        for tree in trees
        for path in paths
    ]
