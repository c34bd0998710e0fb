"""Tags, base branches and the commit identity of the user's repository, which are sent with a tree.

Builds and agents need them beside the files, for ``git describe``, ``git merge-base origin/main HEAD`` and
``git commit``. They are read while the snapshot is taken and stored with it, so sending them takes no time and does not
need the user's repository.
"""

from __future__ import annotations

import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

import trio

from mesh.base.codec import decode_untrusted, encode
from mesh.base.crypto import content_id
from mesh.base.errors import MeshError
from mesh.base.printable import escaped_exactly
from node.base.git.command import Git, GitFailed
from node.base.git.repository import Repository, remember
from node.base.messages.transfer import REF_BYTES_MAX, REFS_MAX, PackEnd, TreeRef

STORED = "tree-refs"
"""File of a snapshot with the message that ends its pack."""
STORED_BYTES_MAX = 8 << 10
"""Size of that file; a longer one is not sent."""
WAIT_S = 2.0
"""Longest time that a finished snapshot waits for the refs; a tree with a longer history is sent without them."""
_BASES = ("refs/remotes/origin/HEAD", "refs/remotes/origin/main", "refs/remotes/origin/master")
_LOCAL_BASES = ("refs/heads/main", "refs/heads/master")
_TAG = "%(refname) %(if)%(*objectname)%(then)%(*objectname) %(creatordate:unix)%(else)%(objectname) 0%(end)"
_REMOTE = "%(if)%(symref)%(then)%(symref)%(else)%(if)%(upstream)%(then)%(upstream)%(else)%(refname)%(end)%(end)"

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class BaseBranch:
    """A local or remote branch that a commit may be compared with.

    Attributes:
        tip: Its name and its newest commit.
        is_merged: The history of the compared commit has all of it.
    """

    tip: TreeRef
    is_merged: bool


@asynccontextmanager
async def storing_tree_refs(
    git: Git, repository: Repository, commit: str | None, sent: Path
) -> AsyncIterator[list[BaseBranch]]:
    """Read the refs and the identity while the block takes the snapshot, and store them with it. If that fails, the
    tree is sent without them.

    Args:
        git: Runs git with the user's own configuration.
        repository: The user's repository.
        commit: Commit that the snapshot is based on; None if no history is sent.
        sent: Repository of the snapshot.

    Yields:
        A list that has the base branches after the block.
    """
    bases: list[BaseBranch] = []
    fault: MeshError | OSError | None = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_store, git, repository, commit, sent, bases)
        try:
            yield bases
        except (MeshError, OSError) as error:
            # Raised after the nursery, which would put it into a group.
            fault = error
            nursery.cancel_scope.cancel()
        nursery.cancel_scope.deadline = trio.current_time() + WAIT_S
    if fault is not None:
        raise fault


async def _store(git: Git, repository: Repository, commit: str | None, sent: Path, bases: list[BaseBranch]) -> None:
    try:
        refs: list[TreeRef] = []
        if commit is not None:
            refs, bases[:] = await find_tree_refs(git, repository, commit)
        end = PackEnd(_short(repository.user_name), _short(repository.user_email), tuple(refs[-REFS_MAX:]))
        (sent / STORED).write_bytes(encode(end))
    except (MeshError, OSError, ValueError) as fault:
        _log.info("the tags of %s are not sent: %s", repository.top, fault)


def stored_tree_refs(sent: Path) -> PackEnd:
    """Return the message that ends the pack of a snapshot."""
    with suppress(OSError, MeshError), (sent / STORED).open("rb") as file:
        return decode_untrusted(PackEnd, file.read(STORED_BYTES_MAX + 1), bytes_max=STORED_BYTES_MAX)
    return PackEnd()


def copy_tree_refs(sent: Path, into: Path) -> None:
    """Give a snapshot the refs and the identity of the one that it continues."""
    (into / STORED).write_bytes(encode(stored_tree_refs(sent)))


async def cut_tree_refs(git: Git, repository: Repository, commit: str, sent: Path) -> list[str]:
    """Drop the stored refs that a shortened history does not reach.

    Returns:
        A note if no tag is left, because tools then derive a wrong version without an error.
    """
    end = stored_tree_refs(sent)
    if not end.refs:
        return []
    reached = set((await git.run(["rev-list", commit], git_dir=sent)).decode().split())
    kept = tuple(ref for ref in end.refs if ref.commit.hex() in reached)
    (sent / STORED).write_bytes(encode(replace(end, refs=kept)))
    tags = [ref for ref in end.refs if ref.name.startswith("refs/tags/")]
    if not tags or any(tag in kept for tag in tags):
        return []
    since = ["rev-list", "--count", "--ancestry-path", f"{tags[-1].commit.hex()}..{commit}"]
    depth = int(await git.run(since, cwd=repository.top)) + 1
    name = escaped_exactly(tags[-1].name.removeprefix("refs/tags/"))
    return [f"no tag is sent, so a version taken from git will be wrong; --history {depth} reaches {name}"]


async def find_tree_refs(git: Git, repository: Repository, commit: str) -> tuple[list[TreeRef], list[BaseBranch]]:
    """List the tags and base branches of a commit. That walks the history, so it is done again only if the commit or a
    ref has changed.

    Returns:
        The tags and remote branches as far as the commit's history has them, and the base branches as they are.
    """
    top = repository.top
    head = (repository.git_dir / "HEAD").read_text(errors="replace").removeprefix("ref: ").strip()
    form = f"--format=%(refname) %(objectname) {_REMOTE}"
    listed = await git.run(["for-each-ref", form, "refs/heads", "refs/remotes", "refs/tags"], cwd=top)
    branches, _, tags = (b"\n" + listed).partition(b"\nrefs/tags/")
    tips = _base_tips(branches, head)
    state = content_id(f"{commit} {tips}".encode() + tags, size=16)
    known, refs = git.refs.get(top, (b"", []))
    if known != state:
        refs = [*await _tags(git, top, commit), *await _bases(git, top, commit, tips)]
        remember(git.refs, top, (state, refs))
    bases = [
        BaseBranch(TreeRef(ref.name, bytes.fromhex(tips[ref.name])), is_merged=ref.commit.hex() == tips[ref.name])
        for ref in refs
        if ref.name in tips
    ]
    return [ref for ref in refs if not ref.name.startswith("refs/heads/")], bases


def _base_tips(listed: bytes, head: str) -> dict[str, str]:
    """Select the base branches of the branch ``head`` among the listed ones, and return the commit of each."""
    rows = [line.decode("utf-8", "replace").split(" ") for line in listed.splitlines() if line]
    commits = {name: commit for name, commit, _ in rows}
    followed = [target for name, _, target in rows if name in _BASES or name == head]
    namesakes = [name.replace("refs/remotes/origin/", "refs/heads/", 1) for name in followed]
    names = (*followed, *namesakes, *_LOCAL_BASES)
    return {name: commits[name] for name in names if name in commits and name != head and _short(name)}


async def _tags(git: Git, top: Path, commit: str) -> list[TreeRef]:
    """List the newest tags in the history of a commit, oldest first."""
    count = f"--count={REFS_MAX - len(_BASES) - 1}"
    listed = await git.run(
        ["for-each-ref", f"--merged={commit}", "--sort=-creatordate", count, f"--format={_TAG}", "refs/tags"], cwd=top
    )
    rows = [line.split(" ") for line in listed.decode("utf-8", "replace").splitlines()]
    return [TreeRef(name, bytes.fromhex(one), int(tagged_s)) for name, one, tagged_s in reversed(rows) if _short(name)]


async def _bases(git: Git, top: Path, commit: str, tips: dict[str, str]) -> list[TreeRef]:
    """List the branches that share history with a commit, each at the newest commit that both have."""
    common = {commit: commit}
    for tip in set(tips.values()) - {commit}:
        with suppress(GitFailed):
            common[tip] = (await git.run(["merge-base", tip, commit], cwd=top)).decode().strip()
    return [TreeRef(name, bytes.fromhex(common[tip])) for name, tip in tips.items() if tip in common]


def _short(text: str) -> str:
    """Return a text as it can be sent; empty if it is too long."""
    text = os.fsencode(text).decode("utf-8", "replace")
    return text if len(text.encode()) <= REF_BYTES_MAX else ""
