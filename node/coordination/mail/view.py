"""A message as JSON, for commands and tools."""

from __future__ import annotations

from typing import Any

from mesh.base.clock import rfc3339
from node.coordination.mail.message import Message
from node.coordination.roles.proven_caller import Party


def _party(party: Party) -> dict[str, Any]:
    optional = {"agent": party.agent, "session": party.session, "role": party.role, "project": party.project}
    return {
        "kind": party.kind,
        "node": party.node,
        "name": party.name,
        **{name: value or None for name, value in optional.items()},
    }


def as_json(message: Message) -> dict[str, Any]:
    """Describe a message."""
    one = message
    times = {
        "created_at": one.created_ms,
        "arrived_at": one.arrived_ms,
        "shown_at": one.shown_ms,
        "taken_at": one.taken_ms,
        "taken_until": one.taken_until_ms if one.state == "taken" else 0,
        "done_at": one.ended_ms if one.state == "done" else 0,
        "ended_at": one.ended_ms,
        "expires_at": one.expires_ms,
    }
    return {
        "message": one.id,
        "kind": one.kind,
        "from": _party(one.sender),
        "to": one.to.session or one.to.role,
        "to_session": bool(one.to.session),
        "project": one.project or None,
        "text": one.text,
        "cut": bool(one.size),
        "thread": one.thread,
        "reply_to": one.reply_to or None,
        "hops": one.hops,
        "priority": one.priority,
        "when": one.when,
        "any": one.any,
        "state": one.state,
        "reason": one.reason or None,
        "held": bool(one.held),
        "attempt": one.attempt,
        "by": one.reader and _party(one.reader),
        "result": one.result or None,
        **{name: rfc3339(at_ms) if at_ms else None for name, at_ms in times.items()},
    }
