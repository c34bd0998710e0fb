"""The little of this package that every node has loaded."""

from __future__ import annotations

import os
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from mesh.base.ports import Incoming
from node.api.coordination.parts import CoordinationParts, Lazy
from node.control.call import Call
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import SESSION_START, STOP
from node.limits.budgets.pauses import Pauses
from node.messages.purposes import PURPOSE_HANDOFFS
from node.sessions.status.summary import HEALTH_MAX, SessionState
from node.tasks.state.channels import serve_channels

if TYPE_CHECKING:
    from node.api.coordination.interrupts.context import Contexts
    from node.api.coordination.interrupts.summaries import Summaries

CHANNELS_MAX = 8
"""Requests of other machines that are served at once; the next one is closed as busy."""


def with_pause(pauses: Pauses, state: SessionState) -> SessionState:
    """Add ``paused`` or ``stopped`` to the health of a running session."""
    body = state.body
    if not state.alive or not (found := pauses.of(body.agent, body.session)):
        return state
    return replace(state, body=replace(body, health=("stopped" if any(one["stop"] for one in found.values()) else "paused", *body.health)[:HEALTH_MAX]))


def start_interrupts(parts: CoordinationParts) -> None:
    """Add the handlers; those that act on mail are started with it."""
    node, pauses = parts.operate.node, parts.operate.limits.pauses
    parts.steps = Lazy(f"{__package__}.steps", parts)
    contexts: Lazy[Contexts] = Lazy(f"{__package__}.context", parts)
    summaries: Lazy[Summaries] = Lazy(f"{__package__}.summaries", parts)

    async def operate(call: Call) -> object:
        loaded = await contexts.load()
        return await (loaded.show if call.verb == "session.context" else loaded.promote)(call)

    async def serve(incoming: Incoming) -> None:
        await (await contexts.load()).serve(incoming)

    async def at_start(event: HookEvent) -> HookReply:
        return await (await contexts.load()).at_start(event) if os.access(node.home.handoffs_dir, os.F_OK) else HookReply()

    async def route(event: HookEvent) -> None:
        await (await summaries.load()).propose(event)

    def observe(event: HookEvent) -> None:
        if event.name == STOP and node.live.current.brain_url and (roles := parts.roles.loaded) and roles.party(event.agent, event.session).role:
            parts.nursery.start_soon(route, event)

    parts.operate.verbs.update(dict.fromkeys(("session.context", "hive.promote"), operate))
    node.hooks.add_context(SESSION_START, at_start)
    node.hooks.observe(observe)
    for extensions in (node.watcher.extensions, node.runs.session_extensions):
        extensions.append(partial(with_pause, pauses))
    pauses.listeners.append(node.watcher.announce)
    parts.nursery.keep_running("hand-overs", serve_channels, node.channels.incoming(range(PURPOSE_HANDOFFS, PURPOSE_HANDOFFS + 1)), node.replica, serve, CHANNELS_MAX)
    if os.access(node.home.handoffs_dir, os.F_OK):  # A hook does not wait as long as the loading takes.
        parts.nursery.keep_running("hand-overs", contexts.load)
