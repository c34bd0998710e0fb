"""Journal rows for the gate's decisions, as the hooks of sessions and of delegated agents report them."""

from __future__ import annotations

from node.hooks.event import HookEvent
from node.hooks.protocol import PRE_TOOL_USE
from node.journal.journal import Journal

_FIELDS = ("decision", "project", "subject", "verdict", "source", "confidence", "because", "took_ms")


def record_decision(journal: Journal, event: HookEvent, **known: object) -> None:
    """Add a ``gate.decided`` row if the gate had a verdict on a call; ``known`` fields replace those that the hook claims."""
    if event.name == PRE_TOOL_USE and event.decision and event.decision.get("verdict") in ("allow", "ask", "deny"):
        claimed = {name: event.decision.get(name) for name in _FIELDS}
        journal.record("gate.decided", **{"agent": event.agent, "session": event.session, "tool": event.tool, **claimed, **known})
