"""Lists the ignored files with which a task starts in its workspace, for its requester to compare with its own."""

from __future__ import annotations

import os
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.codec import Malformed, decode_untrusted, encode
from node.base.messages.ignored import BUILD_PATH_BYTES_MAX, ELSEWHERE_MAX, GROUPS_MAX, Build, IgnoredFiles
from node.tasks.state.builds import build_of, last_writes
from node.tasks.state.differences import IgnoredFile, summarize
from node.tasks.state.ignored_files import Hashes, find_ignored, unread_file
from node.tasks.worker.changed_files import read_changed
from node.tasks.worker.extra_files import placed_in_tree
from node.tasks.worker.listed_paths import find_states
from node.tasks.worker.workspace.state import WorkspaceState
from node.tasks.worker.workspace.tree import KeptTree
from node.tasks.worker.workspace_parts import READY, WORKSPACE
from node.undo.build_output import is_tool_file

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
        ignored = await run_sync(_describe, tree, listed, state.installed, carried, hashes)
    elsewhere = {path: IgnoredFile(path, b"", b"", is_plain=False) for path in missed}
    ignored = replace(ignored, elsewhere=summarize(elsewhere, ELSEWHERE_MAX))
    (tree.folder / _LIST).write_bytes(encode(ignored))


def _describe(
    tree: KeptTree, listed: list[str], installed: Collection[str], carried: set[str], hashes: Hashes
) -> IgnoredFiles:
    changed_paths = read_changed(tree.folder / WORKSPACE)
    placed = {*placed_in_tree(tree.folder), *changed_paths}
    own = find_ignored(tree.path, listed, hashes, {*placed, *installed, *carried}.__contains__)
    # The files of tasks.carry are this machine's secrets, so not even their hashes leave it.
    own |= {path: unread_file(path, state) for path, state in find_states(tree.path, carried - placed).items()}
    changed = {path: IgnoredFile(path, b"", b"", is_plain=False) for path in changed_paths}
    changed |= find_ignored(tree.path, changed_paths, hashes, lambda path: False)
    for path, file in changed.items():
        if not os.path.lexists(tree.path / path):
            changed[path] = replace(file, content=b"deleted")
    return IgnoredFiles(summarize(own), summarize(changed))


def list_builds(
    tree: KeptTree, makers: Mapping[str, str], task: bytes, ignored: set[str], written: Collection[str]
) -> tuple[Build, ...]:
    """List the builds in the tree of an ended task; call it in a thread.

    ``written`` is the output that the task is known to have written, which lacks the folders of tools.
    """
    made = {build_of(path, ignored) for path in written}
    named = {*made, *makers, *(build_of(path, ignored) for path in ignored if not is_tool_file(path))}
    paths = [path for path in named if path not in tree.in_place and 0 < len(os.fsencode(path)) <= BUILD_PATH_BYTES_MAX]
    paths.sort(key=lambda path: (path.count("/"), path))
    times_ns = last_writes(tree.path, paths[: 4 * GROUPS_MAX], skipped=tree.in_place)
    ready_ns = (tree.folder / READY).stat().st_mtime_ns  # An install may build too.
    now_ns = time.time_ns()
    builds = []
    for path in filter(times_ns.__contains__, paths):
        is_made = path in made or ready_ns < times_ns[path] <= now_ns
        maker = task if is_made else bytes.fromhex(makers.get(path, ""))
        builds.append(Build(os.fsencode(path), maker, max(0, min(times_ns[path], now_ns)) // 1_000_000))
    return tuple(builds[:GROUPS_MAX])


def read_ignored(folder: Path) -> IgnoredFiles | None:
    """Return that list from a task's folder; None if there is none."""
    with suppress(OSError, Malformed):
        return decode_untrusted(IgnoredFiles, (folder / _LIST).read_bytes(), bytes_max=_LIST_BYTES_MAX)
    return None
