"""Finds the project and branch of a session's folder, which an agent reports and which may be any text."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath, PureWindowsPath

from mesh.base.names import project_from
from node.base.projects.identity import ROOTS_S, identify
from node.base.projects.work_tree import TreeFinder, WorkTree, resolved

_WINDOWS = re.compile(r"[A-Za-z]:[\\/]|\\\\")


@dataclass(frozen=True, slots=True)
class Workspace:
    """Project and branch of a session's working folder.

    Attributes:
        project: Name of the project; without a repository, the folder's name. None if there is no folder.
        branch: The branch that is checked out, or None.
        present: The folder exists and is in a repository, so the project is certain.
        top: Top of the work tree, or empty.
        repository: Identity of the repository; only :func:`read_identified_place` sets it.
    """

    project: str | None
    branch: str | None
    present: bool = False
    top: str = field(default="", compare=False)
    repository: str = ""


def read_place(cwd: str | None) -> Workspace:
    """Return the project and branch of a folder; blocks while it reads a few small files.

    Args:
        cwd: The working folder as reported by the agent; may be any text.

    Returns:
        Project and branch. Without a repository, the project is the folder's name.
    """
    if not cwd or not os.path.isabs(cwd) or "\0" in cwd:
        return Workspace(_folder_name(cwd or ""), None)
    tree = TreeFinder().nearest(str(Path(cwd)))
    return (
        Workspace(tree.project(), tree.branch(), os.path.isdir(cwd), tree.top)
        if tree.git_dir
        else Workspace(_folder_name(cwd), None)
    )


def read_identified_place(cwd: str | None, timeout_s: float = ROOTS_S) -> Workspace:
    """Return what :func:`read_place` does, with the identity of the repository; blocks, at times for git."""
    place = read_place(cwd)
    return replace(place, repository=identify(WorkTree(resolved(place.top)), timeout_s)) if place.top else place


def work_tree_file(path: str, folder: str | None) -> str | None:
    """Resolve the links in a file's path; None if it is neither in a repository nor below a session's
    folder. Blocks.
    """
    if not os.path.isabs(path) or "\0" in f"{path}{folder}":
        return None
    real = Path(os.path.realpath(path))
    below = folder is not None and real.is_relative_to(os.path.realpath(folder))
    return str(real) if below or TreeFinder().nearest(str(real.parent)).git_dir else None


def _folder_name(cwd: str) -> str | None:
    """Return the project name for a folder without a repository, also for one of Windows; None for the top folder."""
    name = PureWindowsPath(cwd).name if _WINDOWS.match(cwd) else PurePosixPath(cwd).name
    return project_from(name) if name else None
