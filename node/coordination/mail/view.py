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
    times = {
        "created_at": message.created_ms,
        "arrived_at": message.arrived_ms,
        "shown_at": message.shown_ms,
        "taken_at": message.taken_ms,
        "taken_until": message.taken_until_ms if message.state == "taken" else 0,
        "done_at": message.ended_ms if message.state == "done" else 0,
        "ended_at": message.ended_ms,
        "expires_at": message.expires_ms,
    }
    return {
        "message": message.id,
        "kind": message.kind,
        "from": _party(message.sender),
        "to": message.to.session or message.to.role,
        "to_session": bool(message.to.session),
        "project": message.project or None,
        "text": message.text,
        "cut": bool(message.size),
        "thread": message.thread,
        "reply_to": message.reply_to or None,
        "hops": message.hops,
        "priority": message.priority,
        "when": message.when,
        "any": message.any,
        "state": message.state,
        "reason": message.reason or None,
        "held": bool(message.held),
        "attempt": message.attempt,
        "by": message.reader and _party(message.reader),
        "result": message.result or None,
        **{name: rfc3339(at_ms) if at_ms else None for name, at_ms in times.items()},
    }
