"""Declaration of this machine's work trees."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from mesh.base.names import base32
from node.base.features import Feature, Node
from node.base.projects.work_tree import is_within, resolved
from node.base.supervisor import Supervisor
from node.base.system.processes import start_time
from node.sessions.feature import SESSION_DETAILS, WATCHER
from node.tasks.feature import TASKS
from node.tasks.state.task import WORKED
from node.terminals.checkouts.session_diff import session_diff
from node.terminals.checkouts.worktrees import Worktrees


def checkouts_folder(node: Node) -> Path:
    """Return the folder with the private repositories and the list of work trees."""
    return Path(node.home.resolved().data_dir, "checkouts")


def worktrees_root(node: Node) -> Path:
    """Return the folder for new work trees."""
    return Path(node.live.current.terminals_worktrees or f"{node.home.data_dir}-worktrees").expanduser()


def _open_worktrees(node: Node, nursery: Supervisor) -> Worktrees:
    """Return the node's work trees. By default they lie beside the data folder, since the gate asks before an agent
    writes in it.
    """
    home, live = node.home, node.live

    def session_in(path: Path) -> str | None:
        in_terminals = {
            task.terminal.session for task in node.get(TASKS).context.store.terminals(WORKED) if task.terminal
        }
        running = (
            one for one in node.get(WATCHER).listed() if one.alive and one.pid and one.body.session not in in_terminals
        )
        # The list of sessions lags by a moment, so each process is checked now.
        return next(
            (
                one.body.session
                for one in running
                if is_within(resolved(one.cwd), str(path)) and start_time(one.pid or 0)
            ),
            None,
        )

    node.get(SESSION_DETAILS).read_diff = partial(session_diff, home, node.get(TASKS).context, node.get(WATCHER))
    caches = home.repos_dir / base32(node.replica.me.owner)
    return Worktrees(
        checkouts_folder(node),
        caches,
        os.environ,
        partial(worktrees_root, node),
        live.run_settings,
        session_in,
        node.get(TASKS).context,
    )


WORKTREES: Feature[Worktrees] = Feature("work trees", _open_worktrees)
