"""Chooses the base branches that a task's repository gets exactly as they are in the user's.

A branch that would lack commits is left out. Then ``git diff main`` fails, and gives no wrong answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

from node.base.git.command import Git, GitFailed
from node.base.git.history import History, branches_fit
from node.base.git.repository import Repository
from node.base.git.tree_refs import BaseBranch
from node.base.messages.git_state import MERGE_HEAD
from node.base.messages.transfer import TreeRef

BaseScope = Literal["none", "merged", "all"]
"""The base branches that a receiver may get; ``merged`` ones add no commit to the history of HEAD."""


async def choose_bases(
    git: Git,
    sent: Path,
    repository: Repository,
    head: str | None,
    bases: Sequence[BaseBranch],
    scope: BaseScope,
    history: History,
) -> list[BaseBranch]:
    """Select among the base branches of HEAD, and add the other side of an unfinished merge.

    Args:
        git: Runs git with the user's own configuration.
        sent: Repository of the snapshot, with the history of HEAD as it is sent.
        repository: The user's repository.
        head: Its HEAD; None if no history is sent.
        bases: Its base branches.
        scope: Those that may go.
        history: How much history is sent.
    """
    if head is None or scope == "none":
        return []
    merged = [base for base in bases if base.is_merged]
    if isinstance(history, int):
        reached = await git.run(["rev-list", head], git_dir=sent)
        return [base for base in merged if base.tip.commit.hex().encode() in reached]
    if scope == "merged":
        return merged
    unmerged = [base for base in bases if not base.is_merged]
    with suppress(GitFailed):  # A damaged branch must not stop a run.
        if (repository.git_dir / MERGE_HEAD).is_file():
            other = await git.run(["rev-parse", "--verify", f"{MERGE_HEAD}^{{commit}}"], cwd=repository.top)
            unmerged.append(BaseBranch(TreeRef(MERGE_HEAD, bytes.fromhex(other.decode())), is_merged=False))
        tips = [base.tip.commit.hex() for base in unmerged]
        if tips and await branches_fit(git, sent, repository.top, head, tips):
            return merged + unmerged
    return merged
