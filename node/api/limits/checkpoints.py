"""Connects checkpoints and restarts to the hooks, the sessions and the terminals."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from node.api.limits.parts import LimitParts
from node.checkpoints.restart import Restarts
from node.checkpoints.service import Checkpoints
from node.checkpoints.store import CheckpointStore
from node.supervisor import Supervisor


def start_checkpoints(parts: LimitParts, nursery: Supervisor) -> None:
    """Start to write checkpoints, and offer restarts to the rules."""
    node, terminals = parts.node, parts.terminals.terminals

    def of_agent(session: str) -> bool:
        return any(one.by_agent and one.session == session for one in terminals.local())

    def held(agent: str, session: str) -> str:
        project = checkpoints.project_of((agent, session)) or ""
        return "it is on hold" if terminals.context.store.hold_on(project) else ""

    store = CheckpointStore(Path(node.home.data_dir, "checkpoints"))
    checkpoints = Checkpoints(store, node.watcher, node.journal, node.replica.now_ms, lambda: node.live.current.sessions_checkpoints, of_agent, nursery)
    checkpoints.start(node.hooks)
    node.live.on_reload(lambda: nursery.start_soon(checkpoints.prune))
    parts.life.vetoes.append(held)
    parts.life.restart = Restarts(checkpoints, parts.terminals.host, parts.say.pending, parts.life.vetoes, partial(parts.announce, nursery)).order
