"""Records the git state of the user's work tree beside its snapshot, for ``--keep-dirty``."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.errors import PeerFault
from mesh.base.printable import escaped_exactly
from node.base.git.bare import cut_history
from node.base.git.command import Git, GitFailed
from node.base.git.history import History, estimate_pack, fits
from node.base.git.index import HIDDEN, IndexChanges, format_entries
from node.base.git.repository import Repository, remember
from node.base.git.state_commit import write_commit, write_state_commit
from node.base.git.tree_refs import find_tree_refs
from node.base.messages.git_state import MERGE_HEAD, Branch, CheckoutState, GitState
from node.base.messages.transfer import BOUNDARY_MAX, TreeRef

_BRANCH = "%(objectname:short) %(upstream) %(upstream:remotename) %(upstream:remoteref) %(upstream:trackshort)"
_UNFINISHED = {
    MERGE_HEAD: "merge",
    "rebase-merge": "rebase",
    "rebase-apply": "rebase",
    "CHERRY_PICK_HEAD": "cherry-pick",
    "REVERT_HEAD": "revert",
}
_COMMITTED = "git there shows your changes as committed, because "


@dataclass(frozen=True, slots=True)
class StagedCheckout:
    """A repository whose files are in a snapshot.

    Attributes:
        path: Its folder in the tree; empty for the top.
        changes: Its index where that differs from the sent files.
        is_behind: Its upstream has commits that HEAD lacks.
    """

    path: bytes
    repository: Repository
    changes: IndexChanges
    branch: Branch
    is_behind: bool


@dataclass(frozen=True, slots=True)
class SnapshotCommit:
    """The commit of a snapshot.

    Attributes:
        has_history: It is HEAD, or has HEAD as its parent.
    """

    commit: str
    tree: str
    dated_s: int
    has_history: bool


async def read_branch(git: Git, repository: Repository) -> tuple[Branch, bool]:
    """Return the branch that is checked out, and whether it is behind its upstream."""
    top = repository.top
    head = (repository.git_dir / "HEAD").read_bytes().strip()
    ref = head.removeprefix(b"ref: ") if head.startswith(b"ref: ") else b""
    if ref == b"refs/heads/.invalid":  # The file is only a placeholder in the reftable format.
        ref = b""
        with suppress(GitFailed):
            ref = (await git.run(["symbolic-ref", "-q", "HEAD"], cwd=top)).strip()
    if repository.head is None:
        return Branch(ref), False
    if not ref:
        return Branch(abbrev=len((await git.run(["rev-parse", "--short", "HEAD"], cwd=top)).strip())), False
    listed = await git.run(["for-each-ref", f"--format={_BRANCH}", os.fsdecode(ref)], cwd=top)
    short, *followed = listed.rstrip(b"\n").split(b" ")
    if len(followed) != 4 or not followed[0].startswith(b"refs/remotes/"):
        return Branch(ref, abbrev=len(short)), False
    upstream, remote, remote_ref, track = followed
    return Branch(ref, upstream, remote, remote_ref, len(short)), b"<" in track


def own_boundary(repository: Repository) -> tuple[bytes, ...] | None:
    """List the commits at which a clone's history ends; None if it cannot be sent as it is, as in a partial clone."""
    if not repository.shallow:
        return ()
    file = repository.objects.parent / "shallow"
    if not file.exists() or any((repository.objects / "pack").glob("*.promisor")):
        return None
    commits = sorted(file.read_text().split())
    return tuple(map(bytes.fromhex, commits)) if len(commits) <= BOUNDARY_MAX else None


async def record_state(
    git: Git,
    sent: Path,
    checkouts: Sequence[StagedCheckout],
    snapshot: SnapshotCommit,
    boundary: tuple[bytes, ...],
    history: History,
    bases: Sequence[TreeRef],
) -> tuple[str, tuple[bytes, ...], list[str]]:
    """Write the state commit of a snapshot.

    Args:
        git: Runs git with the user's own configuration.
        sent: Repository of the snapshot.
        checkouts: The top repository, then its submodules.
        snapshot: Commit of the snapshot.
        boundary: Commits of the top repository whose parents are not sent.
        history: How much history is sent.
        bases: The base branches of the top repository that are sent whole.

    Returns:
        The commit, which is empty if the state cannot be sent; the boundary of all histories; and notes on what git
        shows differently on the worker.
    """
    top, *submodules = checkouts
    ends = {b"": boundary} if snapshot.has_history else {}
    if submodules and history in ("auto", "all"):
        ends |= await _submodule_histories(git, sent, checkouts, ends)
    boundary = _joined(ends)
    cut_history(sent, boundary)
    stand_ins = [one.path for one in checkouts if one.repository.head and one.path not in ends]
    states = []
    for one in checkouts:
        head, branch = one.repository.head or "", one.branch
        refs = [] if one.path else list(bases)
        if one.path in stand_ins:
            if not (head := await _write_stand_in(git, sent, head, snapshot.dated_s)):
                return "", boundary, [_COMMITTED + "this partial clone lacks files of HEAD"]
            branch = Branch(branch.ref, abbrev=branch.abbrev)
        elif head and one.path:
            refs, _ = await find_tree_refs(git, one.repository, head)
        entries = format_entries(_hiding(one, stand_ins))
        states.append(CheckoutState(one.path, head, branch, entries, ends.get(one.path, ()), tuple(refs)))
    try:
        commit = write_state_commit(sent, GitState(tuple(states)), snapshot.commit, snapshot.tree, snapshot.dated_s)
    except PeerFault as fault:
        return "", boundary, [f"{_COMMITTED}the index cannot be sent: {fault.message}"]
    return commit, boundary, _notes(top, stand_ins, {ref.name for ref in bases})


def _hiding(checkout: StagedCheckout, stand_ins: Sequence[bytes]) -> IndexChanges:
    """Hide the submodules whose HEAD gets another id, since git would report them as moved."""
    changes = dict(checkout.changes)
    for path, stages in changes.items():
        if os.path.join(checkout.path, path) in stand_ins:
            changes[path] = [one._replace(tag=HIDDEN) for one in stages]
    return changes


def _joined(ends: dict[bytes, tuple[bytes, ...]]) -> tuple[bytes, ...]:
    return tuple(sorted({commit for boundary in ends.values() for commit in boundary}))


async def _submodule_histories(
    git: Git, sent: Path, checkouts: Sequence[StagedCheckout], of_top: dict[bytes, tuple[bytes, ...]]
) -> dict[bytes, tuple[bytes, ...]]:
    """Choose the submodules whose history is sent, and return the boundary of each by its path."""
    ends = dict(of_top)
    for one in checkouts[1:]:
        boundary = own_boundary(one.repository)
        if one.repository.head and boundary is not None and len(_joined(ends)) + len(boundary) <= BOUNDARY_MAX:
            ends[one.path] = boundary
    heads = [str(one.repository.head) for one in checkouts if one.path in ends]
    key = checkouts[0].repository.git_dir / "modules"
    known, size_bytes = git.history_bytes.get(key, ("", 0))
    if heads and known != " ".join(heads):
        cut_history(sent, _joined(ends))
        size_bytes = await estimate_pack(git, sent, heads)
        remember(git.history_bytes, key, (" ".join(heads), size_bytes))
    return ends if fits(size_bytes) else {}


async def _write_stand_in(git: Git, sent: Path, head: str, dated_s: int) -> str:
    """Write a commit with the files of HEAD and no parents; returns an empty text if some of them are missing here.

    A boundary at HEAD would keep its id, but all files would be sent again after each new commit.
    """
    tree = (await git.run(["rev-parse", f"{head}^{{tree}}"], git_dir=sent)).decode().strip()
    if await git.run(["rev-list", "--objects", "--quiet", "--missing=print", tree], git_dir=sent):
        return ""
    return write_commit(sent, tree, (), b"the files of %s" % head.encode(), dated_s)


def _notes(top: StagedCheckout, without_history: Sequence[bytes], whole: set[str]) -> list[str]:
    notes = []
    if b"" in without_history:
        notes.append("without the history, HEAD there has the same files but another id")
    elif top.is_behind and os.fsdecode(top.branch.upstream) not in whole:
        name = escaped_exactly(os.fsdecode(top.branch.upstream.removeprefix(b"refs/remotes/")))
        notes.append(f"{name} there lacks the commits that you have not merged")
    if any(without_history):
        notes.append("submodules sent without history have another HEAD there, and git status skips them")
    for file, operation in _UNFINISHED.items():
        if file not in whole and (top.repository.git_dir / file).exists():
            notes.append(f"git there shows the files of your unfinished {operation}, but cannot continue it")
            break
    return notes
