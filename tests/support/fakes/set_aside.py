"""Brings set-aside work back, as ``hivemesh undo`` does."""

from __future__ import annotations

from pathlib import Path

from node.undo.restore import restore
from node.undo.store import Copy, list_copies


def undo(store: Path | str) -> Copy:
    """Put the only copy of a store back, and return it."""
    [copy] = list_copies(str(store))
    assert not restore(str(store), copy).problems
    return copy
