"""The paths of its tree that a task's sandbox closes. They are stored, because a terminal can start again."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from node.base.git.command import split_paths
from node.base.messages.extra_files import some_paths
from node.tasks.launcher.mounts import Bind

HIDDEN = "hidden"
"""Folder in a task's folder, with the lists and an empty folder."""
_LISTS = ("list", "read-only", "writable")


@dataclass(frozen=True, slots=True)
class ClosedPaths:
    """Paths from the top of a tree.

    Attributes:
        hidden: Those that no command reads; folders have a final slash.
        read_only: Those that no command changes; ``.`` is the whole tree.
        writable: The exceptions below these.
    """

    hidden: tuple[str, ...] = ()
    read_only: tuple[str, ...] = ()
    writable: tuple[str, ...] = ()

    def binds(self, folder: Path, trees: Iterable[str]) -> tuple[Bind, ...]:
        """Close them at each place of a task's tree. A device cannot be opened on a read-only mount."""
        empty, real = str(folder / HIDDEN / "empty"), folder.resolve() / "tree"
        binds = []
        for tree in map(Path, trees):
            for path in (*self.read_only, *self.writable):
                is_writable = path in self.writable
                binds.append(Bind(str(real / path), str(tree / path), is_writable, optional=True, is_in_tree=True))
            for path in self.hidden:
                binds.append(Bind(empty if path.endswith("/") else os.devnull, str(tree / path), is_cover=True))
        return tuple(binds)

    def notes(self) -> tuple[str, ...]:
        """Explain why a command may fail."""
        if not self.hidden:
            return ()
        return (f"hidden from the agent's commands, though git has the committed version: {some_paths(self.hidden)}",)


def store_closed(folder: Path, closed: ClosedPaths) -> None:
    """Store the paths of the task with a folder; raises OSError."""
    (folder / HIDDEN / "empty").mkdir(parents=True, exist_ok=True)
    for name, paths in zip(_LISTS, (closed.hidden, closed.read_only, closed.writable), strict=True):
        (folder / HIDDEN / name).write_bytes(os.fsencode("".join(f"{path}\0" for path in sorted(paths))))


def load_closed(folder: Path) -> ClosedPaths:
    """Return these paths; raises OSError."""
    files = [folder / HIDDEN / name for name in _LISTS]
    return ClosedPaths(*(tuple(split_paths(file.read_bytes())) if file.exists() else () for file in files))
