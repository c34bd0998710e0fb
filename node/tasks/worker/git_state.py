"""Gives a task's checkout the requester's branch, HEAD and index (``--keep-dirty``).

Only files are written: by then the tree may hold output of earlier tasks, so the node runs no git in it.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.codec import encode
from mesh.base.errors import Refused
from node.base.git.bare import IDENTITY, cut_history, make_bare, quoted, read_alternates, set_work_tree
from node.base.git.command import Git, GitFailed
from node.base.git.index import (
    HIDDEN,
    SUBMODULE_MODE,
    IndexChanges,
    changed_index,
    parse_entries_untrusted,
    path_of,
    read_entries,
    with_path,
)
from node.base.git.state_commit import parse_state_untrusted, read_state_commit, split_at_checkout
from node.base.git.tree_check import BadTree
from node.base.messages.git_state import MERGE_HEAD, CheckoutState
from node.base.messages.tasks import TaskSpec
from node.tasks.launcher.mounts import Bind
from node.tasks.worker.tree_folders import make_tree_folder
from node.tasks.worker.tree_refs import BRANCH_NAME, create_refs

_STORED = "git-state"
"""File in a task's repository with the received state; the node reads it only before the task starts."""


async def store_git_state(git: Git, folder: Path, spec: TaskSpec) -> None:
    """Check the state commit of a task whose pack has arrived, and keep its state for the checkout.

    Raises:
        Refused: It is not valid or cannot be read (``bad_tree``), or the disk failed.
    """
    if not spec.git_state:
        return
    try:
        state = await read_state_commit(git, folder / "repo", spec.git_state, spec.pieces or str(spec.tree))
    except (BadTree, GitFailed) as fault:  # The cause may be a damaged mirror.
        raise Refused(fault.message, reason="bad_tree") from fault
    try:
        (folder / "repo" / _STORED).write_bytes(encode(state))
    except OSError as error:
        raise Refused(f"the worker cannot store the git state: {error.strerror}", reason="disk_full") from error


def _load(folder: Path, spec: TaskSpec) -> dict[bytes, CheckoutState]:
    state = parse_state_untrusted((folder / "repo" / _STORED).read_bytes(), id_chars=len(spec.git_state))
    return {one.path: one for one in state.checkouts}


def restore_git_state(folder: Path, spec: TaskSpec) -> None:
    """Apply the stored state to a task's tree, which is checked out and in which nothing runs yet.

    Raises:
        OSError: The disk failed, or a submodule's path is not a folder.
    """
    repo, checkouts, snapshot = folder / "repo", _load(folder, spec), str(spec.tree)
    top = checkouts[b""]
    has_other_index = bool(top.entries) or len(checkouts) > 1
    # The collect script reads these two: where the task began, and a view of the repository as it was checked out.
    bases = " ".join(ref.commit.hex() for ref in top.refs)
    (repo / "BEGAN").write_bytes(b"%s:%s:%s\n" % (top.head.encode(), top.branch.ref, bases.encode()))
    if has_other_index or top.head != snapshot:
        (repo / "sent").mkdir()
        (repo / "sent" / "HEAD").write_text(f"{snapshot}\n")
        (repo / "sent" / "commondir").write_text("..\n")
        shutil.copy2(repo / "index", repo / "sent" / "index")
    git_dirs = {path: _create_submodule(folder, one, snapshot) if path else repo for path, one in checkouts.items()}
    for path, checkout in checkouts.items():
        _set_head(git_dirs[path], checkout)
        _set_refs(git_dirs[path], checkout, snapshot)
    if not has_other_index:
        return
    id_bytes = len(snapshot) // 2
    files = _by_checkout(read_entries(repo / "index", id_bytes=id_bytes), checkouts, id_bytes)
    for path, checkout in checkouts.items():
        changes = parse_entries_untrusted(checkout.entries, id_chars=len(snapshot))
        _hide_absent_submodules(folder / "tree", path, changes, checkouts)
        (git_dirs[path] / "index").write_bytes(changed_index(files[path], changes, id_bytes=id_bytes))
        # Git needs the time of the checkout to notice changes within the same second.
        shutil.copystat(repo / "sent" / "index", git_dirs[path] / "index")


def _by_checkout(
    files: list[bytes], checkouts: Mapping[bytes, CheckoutState], id_bytes: int
) -> dict[bytes, list[bytes]]:
    if len(checkouts) == 1:
        return {b"": files}
    found: dict[bytes, list[bytes]] = {path: [] for path in checkouts}
    for entry in files:
        checkout, inner = split_at_checkout(path_of(entry, id_bytes=id_bytes), checkouts)
        found[checkout].append(with_path(entry, inner, id_bytes=id_bytes) if checkout else entry)
    return found


def _create_submodule(folder: Path, checkout: CheckoutState, snapshot: str) -> Path:
    """Create the ``.git`` of a submodule, which reads the received objects."""
    repo, sha256 = folder / "repo", len(snapshot) == 64
    make_tree_folder(folder / "tree", checkout.path)
    git_dir = folder / "tree" / os.fsdecode(checkout.path) / ".git"
    try:
        objects = read_alternates(repo / "objects")  # The mirror, whose path lasts when the task's folder is renamed.
    except FileNotFoundError:
        objects = [repo / "objects"]
    make_bare(git_dir, sha256=sha256, alternates=objects)
    with suppress(OSError):
        shutil.copyfile(repo / IDENTITY, git_dir / IDENTITY)
    set_work_tree(git_dir, None, sha256=sha256)
    return git_dir


def _set_head(git_dir: Path, checkout: CheckoutState) -> None:
    branch, head = checkout.branch, checkout.head.encode()
    (git_dir / "HEAD").write_bytes(b"ref: %s\n" % branch.ref if branch.ref else head + b"\n")
    (git_dir / "shallow").unlink(missing_ok=True)
    cut_history(git_dir, checkout.boundary)
    lines = [b"[submodule]", b"active = ."]
    if branch.abbrev:
        lines += [b"[core]", b"abbrev = %d" % branch.abbrev]
    if branch.upstream:
        name, remote = quoted(branch.ref.removeprefix(b"refs/heads/")), quoted(branch.remote)
        lines += [b"[branch %s]" % name, b"remote = " + remote, b"merge = " + quoted(branch.remote_ref)]
        lines += [b"[remote %s]" % remote, b"fetch = " + quoted(b"+%s:%s" % (branch.remote_ref, branch.upstream))]
    with (git_dir / "config").open("ab") as config:
        config.write(b"\n".join(lines) + b"\n")


def _set_refs(git_dir: Path, checkout: CheckoutState, snapshot: str) -> None:
    try:
        create_refs(git_dir, checkout.refs, snapshot)
    except OSError:
        # A base branch that stayed at an older commit would give a wrong diff. A submodule only lacks the ref.
        if not checkout.path:
            raise
    commits = {ref.name: ref.commit.hex() for ref in checkout.refs}
    branches = {name.encode(): commit for name, commit in commits.items() if BRANCH_NAME.fullmatch(name)}
    if checkout.head and checkout.branch.ref:
        branches[checkout.branch.ref] = checkout.head
    if branches:
        # As long as refs/heads does not exist, the collect script knows without git that no branch has moved.
        lines = [b"%s %s\n" % (commit.encode(), name) for name, commit in sorted(branches.items())]
        (git_dir / "packed-refs").write_bytes(b"".join(lines))
    if MERGE_HEAD in commits:
        (git_dir / MERGE_HEAD).write_text(f"{commits[MERGE_HEAD]}\n")
        # Tools take a merge for unfinished only if it has a message too.
        (git_dir / "MERGE_MSG").write_text(f"Merge commit '{commits[MERGE_HEAD]}'\n")


def _hide_absent_submodules(
    tree: Path, folder: bytes, changes: IndexChanges, checkouts: Mapping[bytes, CheckoutState]
) -> None:
    """Give submodules that were not sent their empty folder, and keep git from entering a repository put there."""
    for inner, stages in changes.items():
        path = os.path.join(folder, inner)
        if path not in checkouts and any(one.mode == SUBMODULE_MODE for one in stages):
            changes[inner] = [stages[0]._replace(tag=HIDDEN, stage=0)]
            with suppress(OSError):
                make_tree_folder(tree, path)


def submodule_binds(folder: Path, spec: TaskSpec, shown_at: str) -> Iterator[Bind]:
    """Mount the repositories of submodules read-only, for a setup that must not change what an agent's git runs.

    The folders above them are mounted too, since a mount point cannot be renamed.
    """
    if not spec.git_state:
        return
    paths = [Path(os.fsdecode(path), ".git") for path in _load(folder, spec) if path]
    for above in sorted({parent for path in paths for parent in path.parents[:-1]}):
        yield Bind(f"{folder}/tree/{above}", f"{shown_at}/{above}", writable=True)
    for path in paths:
        yield Bind(f"{folder}/tree/{path}", f"{shown_at}/{path}")
