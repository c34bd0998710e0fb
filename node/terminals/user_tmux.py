"""Finds the pane of the user's own tmux in which a process runs."""

from __future__ import annotations

from collections.abc import Mapping

from node.terminals.tmux import Pane


async def find_user_pane(pid: int, environ: Mapping[str, str]) -> Pane | None:
    """Return the pane whose terminal is that of a process, or None."""
    return None
