"""Snapshots of a moved session's tree, kept under refs of its repository's store as bases for the merge when
it returns.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from node.base.git.repository import Repository
from node.base.git.unpack import list_tree
from node.base.messages.move import SNAPSHOTS_MAX
from node.tasks.state.context import TaskContext
from node.tasks.state.ref_store import open_store

REFS = "refs/hivemesh/moved"


def extended(snapshots: Iterable[str], newer: Sequence[str]) -> tuple[str, ...]:
    """Add snapshots to the end of a list, and drop the oldest beyond SNAPSHOTS_MAX."""
    return (*(one for one in snapshots if one not in newer), *newer)[-SNAPSHOTS_MAX:]


async def list_kept(context: TaskContext, top: Path, session: str) -> set[str]:
    """List the stored snapshots of a session, and make them readable in the repository."""
    store = await open_store(context, top)
    commits = set((await store.read(f"{REFS}/{session}/")).values())
    await store.lend(commits)
    return commits


async def list_travelled(
    context: TaskContext, repository: Repository, session: str, snapshots: Sequence[str]
) -> Collection[str]:
    """List the files with which a session has last left or arrived."""
    kept = await list_kept(context, repository.top, session) if snapshots else ()
    newest = next((one for one in reversed(snapshots) if one in kept), None)
    return await list_tree(context.own_git, repository.git_dir, newest, ["."]) if newest else ()


async def keep(context: TaskContext, top: Path, session: str, commit: str, others: Sequence[str]) -> None:
    """Store a snapshot whose objects the repository has, and delete the refs of all but some others."""
    store = await open_store(context, top)
    kept = await store.read(f"{REFS}/{session}/")
    orders = [f"delete {ref}" for ref, old in kept.items() if old not in (commit, *others)]
    await store.change([*orders, f"update {REFS}/{session}/{commit[:12]} {commit}"])
