"""Notices when HEAD or a tag moves under a Python package that takes its version from git."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from mesh.base.text import decode
from node.base.git.command import Git
from node.base.git.snapshot import SNAPSHOT_MESSAGE
from node.base.system.files import opened_folder
from node.tasks.environment.local_packages import METADATA_BYTES_MAX, VERSION_FROM_GIT
from node.tasks.environment.tree_files import read_linked

_MANIFESTS = (b"pyproject.toml", b"setup.py", b"setup.cfg")
_COMMIT_BYTES_MAX = 16 << 20


def has_git_version(top: Path, sources: bytes) -> bool:
    """Return True if a manifest among the listed files of a tree names a tool that reads the version from git."""
    with opened_folder(top) as tree:
        for path in _manifests(sources):
            if VERSION_FROM_GIT.search(decode(read_linked(tree, path, METADATA_BYTES_MAX) or b"")):
                return True
    return False


def _manifests(sources: bytes) -> Iterator[str]:
    for name in _MANIFESTS:
        for before in sources.split(name + b"\0")[:-1]:
            yield os.fsdecode(before[before.rfind(b"\t") + 1 :] + name)


async def describe_head(git: Git, repository: Path, commit: str) -> str:
    """Hash the requester's HEAD and tags, in a task's repository in which nothing has run yet.

    Raises:
        GitFailed, OSError: The repository cannot be read.
    """
    text = await git.run(["cat-file", "commit", commit], git_dir=repository, stdout_bytes_max=_COMMIT_BYTES_MAX)
    header, _, message = text.partition(b"\n\n")
    head = commit.encode()
    if message.strip() == SNAPSHOT_MESSAGE:  # Uncommitted edits make a new commit each time, on top of HEAD.
        head = b"".join(re.findall(rb"(?m)^parent (\w+)$", header))
    hashed = hashlib.blake2b(head, digest_size=16)
    for tag in sorted((repository / "refs" / "tags").rglob("*")):
        if tag.is_file():
            hashed.update(bytes(tag.relative_to(repository)) + b"\0" + tag.read_bytes())
    return hashed.hexdigest()
