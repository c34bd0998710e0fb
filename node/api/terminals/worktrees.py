"""Handler of ``worktrees``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from mesh.base.clock import rfc3339
from mesh.base.names import base32
from node.api.learning import NodeParts
from node.checkouts.worktrees import Worktrees
from node.control.call import Call
from node.gate.work_tree import WorkTree, is_within, resolved
from node.tasks.state.task import WORKED
from node.terminals.terminal import Terminal


def checkouts_folder(node: NodeParts) -> Path:
    """Return the folder with the private repositories and the list of work trees."""
    return Path(node.home.data_dir, "checkouts")


def worktrees_root(node: NodeParts) -> Path:
    """Return the folder for new work trees."""
    return Path(node.live.current.terminals_worktrees or f"{node.home.data_dir}-worktrees").expanduser()


def open_worktrees(node: NodeParts) -> Worktrees:
    """Return the node's work trees. By default they lie beside the data folder, since the gate asks before an agent writes in it."""
    home, live = node.home, node.live

    def session_in(path: Path) -> str | None:
        in_terminals = {task.terminal.session for task in node.runs.context.store.terminals(WORKED) if task.terminal}
        running = (one for one in node.watcher.listed() if one.alive and one.pid and one.body.session not in in_terminals)
        return next((one.body.session for one in running if is_within(resolved(one.cwd), str(path)) and _exists(one.pid or 0)), None)

    caches = home.repos_dir / base32(node.replica.me.owner)
    return Worktrees(checkouts_folder(node), caches, os.environ, partial(worktrees_root, node), live.run_settings, session_in)


def _exists(pid: int) -> bool:
    """Check for a process now, since the list of sessions lags by a moment."""
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True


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
            rows.append({
                "path": str(path), "branch": found.branch, "project": found.project, "terminal": terminal.id if terminal else None,
                "terminal_name": terminal.name if terminal else None, "in_use": any(one.alive for one in inside) or bool(trees.session_in(path)),
                "changed": found.changed, "merged": found.merged, "last_used": rfc3339(used_ms or None),
            })  # fmt: skip
    return rows
