"""Submodules of a work tree. Git gives each work tree repositories of its own for them, and deletes those with it."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from mesh.base.errors import MeshError
from node.base.projects.work_tree import WorkTree, is_within, resolved
from node.base.system.disk import read_start
from node.terminals.checkouts.private_repository import INFO_BYTES_MAX, CheckoutGit
from node.terminals.checkouts.uncommitted import find_uncommitted

ON_NO_REMOTE = ("rev-list", "--all", "--not", "--remotes")
COPIED = "hivemesh-copied"
"""File in a submodule's git folder with the commits that are on no remote branch, but were not made there."""


def module_folders(git_dir: Path) -> Iterator[Path]:
    """Yield the git folders of a checkout's submodules, each before those of its own submodules."""
    for folder, inner, files in os.walk(git_dir / "modules"):
        if "HEAD" in files and "objects" in inner:
            inner[:] = {"modules"}.intersection(inner)
            yield Path(folder)


async def is_plain_copy(git: CheckoutGit, tree: WorkTree, name: bytes) -> bool:
    """Tell whether a folder of a work tree is a submodule without any uncommitted work or commit of its own."""
    inner = WorkTree(os.path.join(tree.top, os.fsdecode(name)))
    if not inner.git_dir or not is_within(resolved(inner.git_dir), resolved(tree.git_dir) + "/modules"):
        return False
    try:
        async with git.open_private(inner) as private:
            work = await find_uncommitted(private)
        commits = (await git.run(inner.top, *ON_NO_REMOTE)).encode().split()
    except MeshError:
        return False
    copied = (read_start(f"{inner.git_dir}/{COPIED}", INFO_BYTES_MAX) or b"").split()
    if work.count or not set(copied).issuperset(commits):
        return False
    return all([await is_plain_copy(git, inner, one) for one in work.nested])
