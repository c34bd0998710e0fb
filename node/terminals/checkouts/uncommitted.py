"""Finds the work that removing a work tree would lose, and stores it as a commit.

Git gives each work tree repositories of its own for its submodules, and deletes those with it.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from mesh.base.errors import MeshError
from node.base.projects.work_tree import WorkTree, is_within, resolved
from node.base.system.disk import read_start
from node.terminals.checkouts.private_repository import INFO_BYTES_MAX, CheckoutGit, PrivateRepository
from node.terminals.checkouts.status import read_status

_GITLINK = b"160000"

ON_NO_REMOTE = ("rev-list", "--all", "--not", "--remotes")
COPIED = "hivemesh-copied"
"""File in a submodule's git folder with the commits that are on no remote branch, but were not made there."""


@dataclass(frozen=True, slots=True)
class Uncommitted:
    """Uncommitted work of a checkout; ignored files are no part of it.

    Attributes:
        count: Files that are changed, in conflict or untracked.
        deleted, written: Files that differ from the index.
        nested: Submodules that have files, and other repositories in the tree; no commit of this repository can hold
            them.
    """

    count: int
    has_conflicts: bool
    deleted: list[bytes]
    written: list[bytes]
    nested: list[bytes]


async def find_uncommitted(private: PrivateRepository) -> Uncommitted:
    """Compare a checkout with HEAD, also the files that git was told not to look at (skip-worktree,
    assume-unchanged).
    """
    top, hidden, nested, folders = os.fsencode(private.tree.top), [], [], {b""}
    for entry in await private.paths("ls-files", "-s", "-v", "-z"):
        name = entry.partition(b"\t")[2]
        folder = name
        # Git does not report a repository in a folder that has tracked files.
        while (folder := folder.rpartition(b"/")[0]) not in folders:
            folders.add(folder)
            nested += [folder] if _has_content(os.path.join(top, folder, b".git")) else []
        if entry[2:].startswith(_GITLINK):
            nested += [name] if _has_content(os.path.join(top, name)) else []
        elif entry[:1] in b"Ssh" and os.path.lexists(os.path.join(top, name)):  # noqa: ASYNC240
            hidden.append(name)
    for option in ("--no-assume-unchanged", "--no-skip-worktree") if hidden else ():
        await private.run("update-index", "-z", option, "--stdin", feed=_listed(hidden))
    status = await read_status(private)
    fields = await private.paths("diff-files", "--name-status", "-z", "--no-renames", "--ignore-submodules=all")
    changed = {name: kind for kind, name in zip(fields[::2], fields[1::2], strict=True) if name not in status.converted}
    others = await private.paths("ls-files", "-o", "-z", "--exclude-standard")
    return Uncommitted(
        count=status.changed + status.conflicts + len(others),
        has_conflicts=bool(status.conflicts),
        deleted=[name for name, kind in changed.items() if kind == b"D"],
        written=[*(name for name, kind in changed.items() if kind != b"D"), *others],
        nested=nested + [name[:-1] for name in others if name.endswith(b"/")],
    )


async def commit_uncommitted(private: PrivateRepository, work: Uncommitted) -> str:
    """Write a commit of the files into the user's repository, and return its id.

    It has the form of a stash: the first parent is HEAD, the second holds what was staged.
    """
    env = {"GIT_OBJECT_DIRECTORY": f"{private.tree.common_dir}/objects"}

    async def write(*args: str, feed: bytes = b"") -> str:
        durable = ("-c", "core.fsync=loose-object", "-c", "core.fsyncObjectFiles=true", "-c", "core.fsyncMethod=batch")
        return (await private.run(*durable, *args, feed=feed, env=env)).decode().strip()

    staged = "" if work.has_conflicts else await write("write-tree", "--missing-ok")
    await write("update-index", "-z", "--force-remove", "--stdin", feed=_listed(work.deleted))
    await write("update-index", "-z", "--add", "--remove", "--replace", "--stdin", feed=_listed(work.written))
    files = await write("write-tree", "--missing-ok")
    parents = ("-p", private.head) if private.head else ()
    index = await write("commit-tree", staged or files, *parents, "-m", "Index of a removed work tree")
    return await write("commit-tree", files, *parents, "-p", index, "-m", "Uncommitted work of a removed work tree")


def _listed(names: Iterable[bytes]) -> bytes:
    return b"".join(name + b"\0" for name in names)


def _has_content(path: bytes) -> bool:
    return bool(os.listdir(path)) if os.path.isdir(path) else os.path.lexists(path)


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
