"""Completes what a call discards with the parts that only git can name."""

from __future__ import annotations

import codecs
import os
from contextlib import suppress

from hive.shell.placeholders import fits
from node.base.projects.work_tree import WorkTree, is_within
from node.hooks.undo.calls import Discards
from node.undo.loss import IGNORED, UNTRACKED, Deadline, GitError, Loss
from node.undo.repository import Repository

_REMOVES = b"Would remove "


def completed(discards: Discards, seconds: float) -> list[Loss]:
    """Return the losses with the refs that their wildcards mean, the untracked files that a revision's files replace,
    and what ``git clean`` would delete.

    Raises:
        NotSaved: The time is over.
    """
    deadline, losses = Deadline(seconds), list(discards.losses)
    for loss in discards.losses:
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
    for revision, loss in discards.revisions:
        with suppress(GitError):  # Then the agent's command does not find the revision either.
            words = (
                "diff-index",
                "--cached",
                "--name-only",
                "--no-renames",
                "--diff-filter=D",
                "-z",
                "--end-of-options",
                revision,
                "--",
            )
            names = os.fsdecode(Repository(WorkTree(loss.work_tree), deadline).run(*words)).split("\0")[:-1]
            paths = [path for name in names if os.path.lexists(path := f"{loss.work_tree}/{name}")]
            losses.append(
                Loss(
                    [path for path in paths if any(is_within(path, place) for place in loss.paths)],
                    (UNTRACKED, IGNORED),
                )
            )
    for tree, folder, dry_run, guess in discards.cleans:
        with suppress(GitError):  # Then the guess stays.
            listed = Repository(tree, deadline).run("-C", folder, "--no-literal-pathspecs", *dry_run)
            names = _removed_names(listed)
            losses = [loss for loss in losses if loss is not guess]
            losses.append(Loss(os.path.normpath(f"{folder}/{name}") for name in names))
    return losses


def _removed_names(listed: bytes) -> list[str]:
    """Read the output of ``git clean --dry-run``, which quotes unusual names as C does."""
    names = [line.removeprefix(_REMOVES) for line in listed.split(b"\n") if line.startswith(_REMOVES)]
    return [os.fsdecode(codecs.escape_decode(name[1:-1])[0] if name.startswith(b'"') else name) for name in names]
