"""Finds the work that removing a work tree would lose, and stores it as a commit."""

from __future__ import annotations

import os
from collections.abc import Iterable
from dataclasses import dataclass

from node.terminals.checkouts.private_repository import PrivateRepository
from node.terminals.checkouts.status import read_status

_GITLINK = b"160000"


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
