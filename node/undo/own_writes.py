"""Scans of work trees outside any call, which tell the writes of HiveMesh's own commands from losses."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from node.undo.loss import NotSaved
from node.undo.renames import find_renames, with_parents
from node.undo.snapshots.recorder import Recorder
from node.undo.snapshots.tree_store import TreeStore

LOOK_S = 2.0
"""Seconds for one scan, as in a hook."""


def look_at(store: str, top: str, is_own: Callable[[str], bool] | None = None) -> None:
    """Bring the list up to date for a work tree, if agents have worked in it; ``is_own`` is that of ``Recorder``."""
    old_top = ""
    if not TreeStore.of(store, top).calls():
        oldest = (tree.read_call(name) for tree in TreeStore.all_in(store) for name in tree.calls()[:1])
        renames = find_renames(store, {record["top"] for record in oldest if record}, top)
        old_top = next((old for old, new in renames.items() if new == top), "")
        if not old_top:
            return
    # In a sandbox the store cannot be written; the last snapshot is listed anyway.
    with suppress(NotSaved, OSError), Recorder(store, top, LOOK_S, renamed_from=old_top) as recorder:
        recorder.look(is_own)


@contextmanager
def own_writes(store: str, top: str, paths: Collection[str]) -> Iterator[None]:
    """Keep a block's changes of some absolute paths off the list of losses between calls; call it in a thread.

    The command itself has saved what it replaces. The scan before it lists what others did to the same files.
    """
    written = set(paths)
    above = {folder for parent in set(map(os.path.dirname, written)) for folder in with_parents(parent)}
    tops = {folder for folder in above if folder == top or os.path.isdir(TreeStore.of(store, folder).folder)}

    def is_own(path: str) -> bool:
        # A file may have given way to a folder, or a folder to a file.
        return path in above or not written.isdisjoint(with_parents(path))

    for folder in tops:
        look_at(store, folder, lambda path: False)
    try:
        yield
    finally:
        for folder in tops:
            look_at(store, folder, is_own)
