"""Declaration of the interruption of paused sessions."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.limits.feature import PAUSES
from node.limits.turns.service import Turns
from node.sessions.feature import WATCHER


def _open(node: Node, nursery: Supervisor) -> Turns:
    turns = Turns(node.home.gate_dir, node.live.current.agent_folders, node.get(WATCHER), node.get(PAUSES))
    node.get(PAUSES).listeners.append(turns.wake)
    node.get(HOOKS).observe(turns.observe)
    node.get(WATCHER).extensions.append(turns.with_way)
    nursery.keep_running("limits", turns.run)
    return turns


TURNS: Feature[Turns] = Feature("limits", _open)
