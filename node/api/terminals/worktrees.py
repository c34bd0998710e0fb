"""Handler of ``worktrees``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from pathlib import Path

from mesh.base.clock import rfc3339
from mesh.base.names import base32
from node.api.learning import NodeParts
from node.checkouts.worktrees import Worktrees
from node.control.call import Call
from node.gate.work_tree import WorkTree, is_within
from node.terminals.terminal import Terminal


def checkouts_folder(node: NodeParts) -> Path:
    """Return the folder with the private repositories and the list of work trees."""
    return Path(node.home.data_dir, "checkouts")


def open_worktrees(node: NodeParts) -> Worktrees:
    """Return the node's work trees. By default they lie beside the data folder, since the gate asks before an agent writes in it."""
    home, live = node.home, node.live

    def root() -> Path:
        return Path(live.current.terminals_worktrees or f"{home.data_dir}-worktrees").expanduser()

    return Worktrees(checkouts_folder(node), home.repos_dir / base32(node.replica.me.owner), os.environ, root, live.run_settings)


async def list_worktrees(trees: Worktrees, terminals: Callable[[], Iterable[Terminal]], call: Call) -> object:
    """List this machine's work trees; an agent gets those of its own project."""
    only_merged, rows = call.flag("merged"), []
    for path in trees.paths():
        if not call.may_read(WorkTree(str(path)).project()):
            continue
        found = await trees.summary(path)
        inside = [one for one in terminals() if is_within(one.worktree or one.cwd, str(path))]
        terminal = max(inside, key=lambda one: (bool(one.worktree), one.alive), default=None)
        used_ms = max([found.used_ms or 0, *(one.since_ms for one in inside)])
        if found.merged or not only_merged:
            row = {"path": str(path), "branch": found.branch, "project": found.project, "terminal": terminal and terminal.id}
            row |= {"terminal_name": terminal and terminal.name, "in_use": any(one.alive for one in inside)}
            rows.append({**row, "changed": found.changed, "merged": found.merged, "last_used": rfc3339(used_ms or None)})
    return rows
