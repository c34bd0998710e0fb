"""Lists the ignored files with which a task starts in its workspace, for its requester to compare with its own."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.codec import Malformed, decode_untrusted, encode
from node.base.messages.ignored import ELSEWHERE_MAX, IgnoredFiles
from node.tasks.state.builds import is_in_build
from node.tasks.state.differences import IgnoredFile, summarize
from node.tasks.state.ignored_files import Hashes, find_ignored, unread_file
from node.tasks.worker.changed_files import read_changed
from node.tasks.worker.extra_files import placed_in_tree
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.workspace.builds import without_built
from node.tasks.worker.workspace.state import WorkspaceState
from node.tasks.worker.workspace.tree import KeptTree
from node.tasks.worker.workspace_parts import WORKSPACE

_LIST = f"{WORKSPACE}/ignored"
_LIST_BYTES_MAX = 16 << 10


async def record_ignored(
    tree: KeptTree, state: WorkspaceState, hashes: Hashes, missed: Collection[str], *, is_new: bool
) -> None:
    """List the files of a tree that is ready for its task; ``is_new`` if nothing in it is from earlier tasks.

    ``missed`` are the sent files that tasks have changed in other workspaces.
    """
    (tree.folder / _LIST).unlink(missing_ok=True)
    listed = [] if is_new else await tree.unsent_paths()
    if listed is None:  # The requester says that nothing was compared.
        return
    carried = set(state.carried)
    if carried:
        carried.difference_update(await tree.sent_paths())
    ignored = IgnoredFiles()
    if listed or carried:
        ignored = await run_sync(_describe, tree, listed, state, carried, hashes)
    elsewhere = {path: IgnoredFile(path, b"", b"", is_plain=False) for path in missed if not is_in_build(path, ())}
    ignored = replace(ignored, elsewhere=summarize(elsewhere, ELSEWHERE_MAX))
    (tree.folder / _LIST).write_bytes(encode(ignored))


def _describe(
    tree: KeptTree, listed: list[str], state: WorkspaceState, carried: set[str], hashes: Hashes
) -> IgnoredFiles:
    all_changed = read_changed(tree.folder / WORKSPACE)
    placed = {*placed_in_tree(tree.folder), *all_changed}
    # A build is no difference, since the run has the last one or says that it has not.
    changed_paths = without_built(all_changed, state)
    builds = [path for path, serial in state.built.items() if serial]
    own = find_ignored(tree.path, listed, hashes, {*placed, *state.installed, *carried, *builds}.__contains__)
    # The files of tasks.carry are this machine's secrets, so not even their hashes leave it.
    own |= {path: unread_file(path, found) for path, found in find_states(tree.path, carried - placed).items()}
    changed = {path: IgnoredFile(path, b"", b"", is_plain=False) for path in changed_paths}
    changed |= find_ignored(tree.path, changed_paths, hashes, lambda path: False)
    for path, file in changed.items():
        if not os.path.lexists(tree.path / path):
            changed[path] = replace(file, content=b"deleted")
    return IgnoredFiles(summarize(own), summarize(changed))


def read_ignored(folder: Path) -> IgnoredFiles | None:
    """Return that list from a task's folder; None if there is none."""
    with suppress(OSError, Malformed):
        return decode_untrusted(IgnoredFiles, (folder / _LIST).read_bytes(), bytes_max=_LIST_BYTES_MAX)
    return None
