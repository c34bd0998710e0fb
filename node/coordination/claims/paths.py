"""Paths of claims: relative to the top of a work tree, with links resolved, and compared by components."""

from __future__ import annotations

import os
import unicodedata
from dataclasses import dataclass

from mesh.base.errors import Refused, Usage
from mesh.base.printable import escaped
from node.base.projects.work_tree import TreeFinder, WorkTree, is_within, resolved

PATH_BYTES_MAX = 1_024
"""Bytes of a path below the top; a longer one cannot be claimed, and an edit of it takes no claim."""
OWN_FOLDER = ".hivemesh"
TOP = "."


@dataclass(frozen=True, slots=True)
class Tree:
    """A work tree of a repository.

    Attributes:
        top: Its folder, with links resolved.
        folds: Its file system ignores letter case.
    """

    top: str
    project: str
    branch: str = ""
    folds: bool = False


def folded(path: str) -> str:
    """Return the form in which a file system that ignores letter case compares a path."""
    return unicodedata.normalize("NFD", path).casefold()


def covers(outer: str, inner: str, *, folds: bool = False) -> bool:
    """Return whether a path is another one, or a folder above it; ``src/app`` does not cover ``src/application``."""
    return outer == TOP or (is_within(folded(inner), folded(outer)) if folds else is_within(inner, outer))


def overlaps(one: str, other: str, *, folds: bool = False) -> bool:
    """Return whether one of two paths covers the other."""
    return covers(one, other, folds=folds) or covers(other, one, folds=folds)


def is_valid_path(path: str) -> bool:
    """Return whether a text, which may come from another machine, has the form of a claim's path."""
    if not path.isprintable() or len(path.encode()) > PATH_BYTES_MAX:
        return False
    return path == TOP or all(part not in ("", ".", "..") for part in path.split("/"))


def is_for_agents(path: str) -> bool:
    """Return whether an agent may claim a path: never the top, the folder of the repository's rules, or git's own."""
    return path != TOP and folded(path).partition("/")[0] not in (OWN_FOLDER, ".git")


def tree_of(found: WorkTree) -> Tree:
    """Read the properties of a work tree; blocks."""
    try:
        folds = os.path.samestat(os.lstat(f"{found.top}/.git"), os.lstat(f"{found.top}/.GIT"))
    except OSError:
        folds = False
    return Tree(found.top, found.project() or "", found.branch() or "", folds)


def locate(cwd: str, names: list[str], *, by_agent: bool) -> tuple[Tree, tuple[str, ...]]:
    """Find the work tree and the paths that somebody names in a folder; they need not exist. Blocks.

    Raises:
        Usage: There is no path, or they are not all in one repository.
        Refused: An agent may not claim one of them.
    """
    if not names:
        raise Usage("name the files or folders to claim", hint="for example: hivemesh claim add src/app.py")
    finder, paths, tops = TreeFinder(), [], {}
    for name in names:
        if not name or not name.isprintable() or not os.path.join(cwd, name).startswith("/"):
            raise Usage(f"'{escaped(name[:80])}' is not a path")
        real = resolved(os.path.join(cwd, name))
        if ("*" in name or "?" in name) and not os.path.lexists(real):
            raise Usage(
                f"{escaped(name[:80])} is a pattern", hint="name files or folders; a folder covers all that is below it"
            )
        found = finder.nearest(real)
        if not found.git_dir:
            raise Usage(
                f"{escaped(name[:80])} is not in a git repository",
                hint="change to the repository whose files you want to claim",
            )
        tops[found.top] = found
        paths.append(os.path.relpath(real, found.top))
    if len(tops) > 1:
        raise Usage("these paths are in different repositories", hint="claim those of each repository separately")
    for path in paths:
        if not is_valid_path(path):
            raise Usage(
                f"{escaped(path[:80])} cannot be claimed: a path has at most {PATH_BYTES_MAX} bytes, "
                "and only printable characters"
            )
        if by_agent and not is_for_agents(path):
            raise Refused(
                f"an agent cannot claim a whole repository, {OWN_FOLDER} or .git",
                reason="agent_caller",
                hint="name the files or folders that you change",
            )
    return tree_of(found), tuple(dict.fromkeys(paths))
