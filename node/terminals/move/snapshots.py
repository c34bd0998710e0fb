"""Snapshots of a moved session's tree, kept under refs of the user's repository as bases for the merge when
it returns.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path

from node.base.git.command import Git
from node.base.messages.move import SNAPSHOTS_MAX

REFS = "refs/hivemesh/moved"


def extended(snapshots: Iterable[str], newer: Sequence[str]) -> tuple[str, ...]:
    """Add snapshots to the end of a list, and drop the oldest beyond SNAPSHOTS_MAX."""
    return (*(one for one in snapshots if one not in newer), *newer)[-SNAPSHOTS_MAX:]


async def list_kept(git: Git, top: Path, session: str) -> set[str]:
    """List the snapshots of a session that a repository has."""
    return set(
        (await git.run(["for-each-ref", "--format=%(objectname)", f"{REFS}/{session}/"], cwd=top)).decode().split()
    )


async def keep(git: Git, top: Path, session: str, commit: str, others: Sequence[str]) -> None:
    """Give a snapshot whose objects the repository has a ref, and delete the refs of all but some others."""
    orders = [f"delete {REFS}/{session}/{old[:12]}\n" for old in await list_kept(git, top, session) - {commit, *others}]
    orders.append(f"update {REFS}/{session}/{commit[:12]} {commit}\n")
    await git.run(["update-ref", "--no-deref", "--stdin"], cwd=top, feed="".join(orders).encode())
