"""Decides whether the holder of an automatic claim could be writing; only then does the claim stop others."""

from __future__ import annotations

from node.base.operations.caller import ProcessKey, read_chain
from node.coordination.claims.claim import Claim
from node.coordination.claims.soft_claim_table import TOUCH_MS
from node.sessions.watcher import Watcher


def yielding_claims(claims: list[Claim], watcher: Watcher, writer: ProcessKey | None) -> list[Claim]:
    """Select the automatic claims whose holder has been idle since its last write, or has started the writer."""
    automatic = [claim for claim in claims if claim.automatic]
    if not automatic:
        return []
    parents = {link.key for link in read_chain(writer.pid)} - {writer} if writer else set()
    idle_ms = {key: _idle_since_ms(watcher, *key) for key in {(c.holder.agent, c.holder.session) for c in automatic}}
    return [
        claim
        for claim in automatic
        # The status may lag behind a write of this instant, so the times are compared.
        if claim.process in parents or idle_ms[claim.holder.agent, claim.holder.session] > claim.expires_ms - TOUCH_MS
    ]


def _idle_since_ms(watcher: Watcher, agent: str, session: str) -> int:
    """Return since when a session and its sub-agents have been out of a turn; 0 if they are not, or it is unknown."""
    hooks = watcher.hook_state(agent, session)
    if hooks and hooks.last_stop and not hooks.background and not any(one.working for one in hooks.actors.values()):
        return hooks.last_stop.at_ms
    # An interruption fires no hook, and a node that has restarted has heard none.
    for body in (state.body for state in watcher.listed()):
        if body.key == (agent, session) and body.turn_status in ("your_turn", "limited"):
            return body.since_ms or 0
    return 0
