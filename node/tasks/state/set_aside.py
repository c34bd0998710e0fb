"""Sets only copies aside from within the node, before it deletes them: :mod:`node.undo` in a thread, with the node's errors."""

from __future__ import annotations

import logging
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Refused
from node.undo.loss import Loss
from node.undo.save import Copy, NotSaved, set_aside

_log = logging.getLogger(__name__)


async def keep_only_copies(undo_dir: Path, loss: Loss, what: str, *, link: bool = False) -> Copy | None:
    """Set aside what exists nowhere else; None if there is no such thing.

    Args:
        undo_dir: The store.
        loss: What is about to be deleted.
        what: The command or the clean-up that deletes it.
        link: The files are deleted right after, so hard links will do.

    Raises:
        Refused: Reason ``not_saved``; the caller deletes nothing.
    """
    try:
        copy = await trio.to_thread.run_sync(partial(set_aside, str(undo_dir), loss, what=what, by="hivemesh", link=link))
    except NotSaved as failed:
        hint = "free some disk space, or move these files away yourself; then run the command again"
        raise Refused(f"work that exists nowhere else cannot be set aside, so it stays: {failed}", reason="not_saved", hint=hint) from None
    if copy is not None:
        _log.info("%s: work was set aside; to bring it back: hivemesh undo %s", what, copy.id)
    return copy


def copy_json(copy: Copy | None) -> dict[str, object] | None:
    """Return the field ``set_aside`` of a command's JSON."""
    return None if copy is None else {"id": copy.id, "files": list(copy.files)}
