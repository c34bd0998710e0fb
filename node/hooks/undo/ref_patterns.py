"""Finds the refs that the wildcards of a call mean."""

from __future__ import annotations

from contextlib import suppress

from hive.shell.placeholders import fits
from node.hooks.gate.work_tree import WorkTree
from node.hooks.undo.loss import Deadline, GitError, Loss
from node.hooks.undo.repository import Repository


def with_matching_refs(named: list[Loss], seconds: float) -> list[Loss]:
    """Return some losses, and further ones for the refs that their wildcards mean.

    Raises:
        NotSaved: The time is over.
    """
    deadline, losses = Deadline(seconds), list(named)
    for loss in named:
        if patterns := [ref for ref in loss.refs if "*" in ref]:
            with suppress(GitError):
                repository = Repository(WorkTree(loss.work_tree), deadline)
                # Git deletes no branch that is checked out.
                refs = repository.refs().keys() - {f"refs/heads/{repository.tree.branch()}"}
                losses.append(
                    Loss(
                        work_tree=loss.work_tree,
                        refs=sorted(ref for ref in refs if any(fits(pattern, ref) for pattern in patterns)),
                    )
                )
    return losses
