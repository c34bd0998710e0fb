"""Creates the tags, base branches and commit identity that a requester sent with a tree, without running git."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from node.base.git.bare import IDENTITY, quoted, write_object
from node.base.messages.transfer import PackEnd, TreeRef

_PART = r"/[\w+@=,%#-]+(\.[\w+@=,%#-]+)*(?<!\.lock)"
_NAME = re.compile(rf"refs/(tags|remotes)({_PART})+")
"""Names of refs that are created; others are left out."""
BRANCH_NAME = re.compile(rf"refs/heads({_PART})+")
"""The same for the local branches of a git state."""


def create_tree_refs(repository: Path, end: PackEnd, commit: str) -> None:
    """Create refs and identity in a task's new repository.

    Args:
        repository: Repository with the received tree, in which nothing has run yet.
        end: Message that ended the pack.
        commit: The received commit; its length is that of all ids in this repository.

    Raises:
        OSError: The disk failed, or one ref's name is a directory of another one.
    """
    user = [
        b"\t%s = %s\n" % (key, quoted(value))
        for key, value in ((b"name", end.user_name), (b"email", end.user_email))
        if value
    ]
    (repository / IDENTITY).write_bytes(b"[user]\n" + b"".join(user))
    create_refs(repository, end.refs, commit)


def create_refs(repository: Path, refs: Iterable[TreeRef], commit: str) -> None:
    """Create or replace tags and remote branches; see :func:`create_tree_refs`."""
    for ref in refs:
        if _NAME.fullmatch(ref.name) and 2 * len(ref.commit) == len(commit):
            target = _create_tag(repository, ref) if ref.tagged_s else ref.commit.hex()
            file = repository / ref.name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(f"{target}\n")


def _create_tag(repository: Path, ref: TreeRef) -> str:
    """Create an annotated tag, since ``git describe`` ignores others, and return its id. The original's message is not
    sent.
    """
    name = ref.name.removeprefix("refs/tags/")
    text = (
        f"object {ref.commit.hex()}\ntype commit\ntag {name}\n"
        f"tagger HiveMesh <snapshot@hivemesh.invalid> {ref.tagged_s} +0000\n\n{name}\n"
    )
    return write_object(repository, "tag", text.encode(), sha256=len(ref.commit) == 32)
