"""Finds the index that git uses for the caller of a command.

A hook of ``git commit -a`` or ``git commit FILE`` gets a temporary one, by the variable ``GIT_INDEX_FILE``.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from mesh.base.errors import Refused
from node.base.git.repository import Repository


def find_caller_index(repository: Repository, variables: Mapping[str, str]) -> Path | None:
    """Return the temporary index that the caller's variables name; None if the repository's own one counts.

    An index can name any stored content, so it must lie beside the own one. Whoever can write it there can also write
    that one, and an agent whose sandbox protects ``.git`` can write neither.

    Raises:
        Refused: The variables name an index that is not sent, or another repository for this work tree.
    """

    def resolve(name: str) -> Path:
        # Git starts a hook at the top of the work tree.
        return Path(os.path.realpath(repository.top / variables[name].replace("\0", "")))

    git_dir = Path(os.path.realpath(repository.git_dir))
    if variables.get("GIT_DIR") and variables.get("GIT_WORK_TREE") and resolve("GIT_DIR") != git_dir:
        raise Refused(
            "GIT_DIR points to a different repository, but this folder's repository would be sent",
            reason="work_tree",
            hint="unset GIT_DIR GIT_WORK_TREE",
        )
    if not variables.get("GIT_INDEX_FILE"):
        return None
    index = resolve("GIT_INDEX_FILE")
    if index.parent == git_dir and index.name.startswith(("index", "next-index")):
        return index if index.name != "index" and os.path.isfile(index) else None
    if index.parent != git_dir and os.path.isfile(index.parent / "HEAD"):
        return None  # A hook of another repository has changed into this one.
    raise Refused(
        "GIT_INDEX_FILE names an index that git has not made for this repository, so it is not sent",
        reason="work_tree",
        hint="unset GIT_INDEX_FILE",
    )
