"""Sets only copies aside from within the node, before it deletes them: :mod:`node.undo` in a thread, with the
node's errors.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused
from node.undo.loss import Loss, NotSaved
from node.undo.only_copies import find_only_copies
from node.undo.save import Saved, TaskWork, set_aside
from node.undo.store import Copy

_log = logging.getLogger(__name__)


async def has_only_copies(loss: Loss) -> bool:
    """Return whether a loss has content that exists nowhere else; raises as :func:`keep_only_copies` does."""
    try:
        found = await trio.to_thread.run_sync(find_only_copies, loss)
        Saved(None, found.left_out).check()
        return bool(found)
    except NotSaved as failed:
        raise refusal(failed) from None


async def keep_only_copies(
    undo_dir: Path, loss: Loss | Sequence[Loss], what: str, *, link: bool = False, task: TaskWork | None = None
) -> Copy | None:
    """Set aside what exists nowhere else; None if there is no such thing.

    Args:
        undo_dir: The store.
        loss: What is about to be deleted.
        what: The command or the clean-up that deletes it.
        link: The files are deleted right after, so hard links will do.
        task: Given if they are those of a task's folder.

    Raises:
        Refused: Reason ``not_saved``; the caller deletes nothing.
    """
    try:
        copy = await trio.to_thread.run_sync(
            partial(set_aside, str(undo_dir), loss, what=what, by="hivemesh", link=link, task=task)
        )
    except NotSaved as failed:
        raise refusal(failed) from None
    if copy is not None:
        _log.info("%s: work was saved; to bring it back: hivemesh undo %s", what, copy.id)
    return copy


def refusal(failed: NotSaved) -> Refused:
    """Return the error with which a deletion is given up."""
    hint = "fix that, or move or delete the files yourself; then run the command again"
    return Refused(
        f"work that may exist nowhere else cannot be saved for undo, so it stays ({failed.why})",
        reason="not_saved",
        hint=hint,
    )


def copy_json(copy: Copy | None) -> dict[str, object] | None:
    """Return the field ``set_aside`` of a command's JSON, as valid text, which can go to another machine."""
    return (
        None
        if copy is None
        else {"id": copy.id, "files": [os.fsencode(name).decode("utf-8", "backslashreplace") for name in copy.files]}
    )
