"""Declaration of interrupts, and the mark of a paused session in the lists."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.coordination.mail.feature import MAIL
from node.limits.feature import PAUSES
from node.limits.pauses import Pauses
from node.sessions.feature import WATCHER
from node.sessions.status.summary import HEALTH_MAX, SessionState
from node.tasks.feature import TASKS


def _with_pause(pauses: Pauses, state: SessionState) -> SessionState:
    """Add ``paused`` or ``stopped`` to the health of a running session."""
    body = state.body
    if not state.alive or not (found := pauses.of(body.agent, body.session)):
        return state
    word = "stopped" if any(one["stop"] for one in found.values()) else "paused"
    health = tuple(dict.fromkeys((word, *body.health)))  # A limit may have set the same word.
    return replace(state, body=replace(body, health=health[:HEALTH_MAX]))


def _prepare(node: Node, nursery: Supervisor) -> None:
    pauses, watcher = node.get(PAUSES), node.get(WATCHER)
    for extensions in (watcher.extensions, node.get(TASKS).session_extensions):
        extensions.append(partial(_with_pause, pauses))
    pauses.listeners.append(watcher.announce)


INTERRUPTS: Feature[None] = Feature(
    "interrupts", "node.coordination.interrupts.obey:connect", prepare=_prepare, extends=MAIL
)
