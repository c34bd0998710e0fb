"""Declaration of the checkpoints of sessions, and of restarts from them."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.inbox.notices.feature import announce
from node.limits.checkpoints.restart import Restarts
from node.limits.checkpoints.service import Checkpoints
from node.limits.checkpoints.store import CheckpointStore
from node.sessions.feature import SAY, WATCHER
from node.terminals.feature import HOST, TERMINALS


def _open_saved(node: Node, nursery: Supervisor) -> Checkpoints:
    terminals = node.get(TERMINALS)

    def of_agent(session: str) -> bool:
        return any(one.by_agent and one.session == session for one in terminals.local())

    store = CheckpointStore(Path(node.home.data_dir, "checkpoints"))
    checkpoints = Checkpoints(
        store,
        node.get(WATCHER),
        node.journal,
        node.replica.now_ms,
        lambda: node.live.current.sessions_checkpoints,
        of_agent,
        nursery,
    )
    checkpoints.start(node.get(HOOKS))
    node.live.on_reload(lambda: nursery.start_soon(checkpoints.prune))
    return checkpoints


def _open(node: Node, nursery: Supervisor) -> Restarts:
    checkpoints = node.get(SAVED_CHECKPOINTS)

    def held(agent: str, session: str) -> str:
        project = checkpoints.project_of((agent, session)) or ""
        return "it is on hold" if node.get(TERMINALS).context.store.hold_on(project) else ""

    return Restarts(
        checkpoints, node.get(HOST), node.get(SAY).delivery.pending, [held], partial(announce, node, nursery)
    )


SAVED_CHECKPOINTS: Feature[Checkpoints] = Feature("checkpoints", _open_saved)
CHECKPOINTS: Feature[Restarts] = Feature("checkpoints", _open)
