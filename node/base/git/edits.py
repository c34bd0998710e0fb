"""Finds what a snapshot changes in the one before it, without reading the unchanged folders."""

from __future__ import annotations

import os
import re
import zlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from node.base.git.bare import loose_path, quoted
from node.base.git.command import Git

_HEAD = re.compile(rb"commit \d+\0tree (\w+)\n((?:parent \w+\n)*)")


class OwnCommit(NamedTuple):
    """A commit that was written for a snapshot."""

    tree: str
    parents: list[str]


def read_own_commit(sent: Path, commit: str) -> OwnCommit | None:
    """Read a commit without running git; None if it was not written for the snapshot in this repository."""
    try:
        found = _HEAD.match(zlib.decompress(loose_path(sent, commit).read_bytes()))
    except (OSError, zlib.error):
        return None
    return OwnCommit(found[1].decode(), found[2].decode().split()[1::2]) if found else None


def parent_of(sent: Path, commit: str) -> bytes | None:
    """Return a snapshot's first parent: empty if it has none, and None if the commit is one of the user's."""
    own = read_own_commit(sent, commit)
    if own is None:
        return None
    return bytes.fromhex(own.parents[0]) if own.parents else b""


def borrowing(sent: Path, others: Sequence[Path]) -> dict[str, str]:
    """Return the environment in which git works in a snapshot's repository, and also reads some others."""
    borrowed = b":".join(quoted(repo / "objects") for repo in others)
    return {"GIT_DIR": str(sent), "GIT_ALTERNATE_OBJECT_DIRECTORIES": os.fsdecode(borrowed)}


async def list_edits(
    git: Git, sent: Path, commit: str, earlier: Sequence[Path], last: str, env: Mapping[str, str]
) -> bytes:
    """Return the input for ``git pack-objects`` that completes a snapshot for a receiver that has the last one.

    Args:
        git: Git without any user's configuration.
        sent: Repository of the snapshot.
        commit: Its commit, or its state commit.
        earlier: Repositories of the last few snapshots, the newest first.
        last: The commit that was sent of the newest.
        env: Lets git read both repositories.

    Returns:
        Nothing unless files were only edited or deleted. The receiver may have a file that was moved or restored, which
        only a walk of its whole tree shows.

    Raises:
        GitFailed: Objects are missing.
    """
    new, old = read_own_commit(sent, commit), read_own_commit(earlier[0], last)
    if new is None:
        return b""
    known = {last, *(old.parents if old else ())}
    commits = [commit, *(one for one in new.parents if one not in known)]
    for parent in (read_own_commit(sent, one) for one in commits[1:]):
        if parent is None or parent.tree != new.tree or not known.issuperset(parent.parents):
            return b""
    # The first line names the tree whose files may be the bases of deltas, and a path tells git which file to try.
    lines = [f"-{last}", *commits, f"{new.tree} "]
    listed = await git.run(["diff-tree", "-r", "-t", "-z", "--no-renames", last, commit], cwd=sent, env=env)
    fields = os.fsdecode(listed).split("\0")
    for head, path in zip(fields[::2], fields[1::2], strict=False):
        _, mode, _, object_id, kind = head.split()
        if kind == "D":
            continue
        if kind != "M" or "\n" in path or not (mode == "040000" or loose_path(sent, object_id).exists()):
            return b""
        if mode != "040000" and any(loose_path(one, object_id).exists() for one in earlier[1:]):
            return b""
        lines.append(f"{object_id} {path}")
    return os.fsencode("".join(f"{line}\n" for line in lines))
