"""Levels of a share, and the allow-list of the session fields that each one shows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import MISSING, fields, replace
from typing import Any

from mesh.base.names import base32
from mesh.base.ports import Member
from node.base import replies
from node.base.messages.share import SESSIONS_MAX, SharedSession
from node.sessions.status.summary import NO_PROJECT, SessionBody, body_untrusted, encode_body, fleet_row

_STATUS = ("session", "agent", "project", "status", "since_ms", "last_active_ms")
_DETAIL = (
    *_STATUS,
    "title",
    "cwd",
    "branch",
    "model",
    "waiting_for",
    "doing",
    "health",
    "context_pct",
    "errors",
    "source",
    "subagents",
    "subagents_omitted",
)
FIELDS = {
    "status": _STATUS,
    "detail": _DETAIL,
    "cost": (*_DETAIL, "input", "output", "cache_read", "cache_write", "cost_micro"),
}
"""Fields of a session by level, lowest level first. A field that is not named here never reaches another person."""
LEVELS = tuple(FIELDS)

_NONE: dict[str, Any] = {field.name: None for field in fields(SessionBody) if field.default is MISSING}
EMPTY_BODY = SessionBody(**_NONE | {"health": ()})


def reduced(body: SessionBody, see: str) -> SessionBody:
    """Return a session with the fields of a level only."""
    return replace(EMPTY_BODY, **{name: getattr(body, name) for name in FIELDS[see]})


def shared_sessions(bodies: Iterable[SessionBody], levels: Mapping[str, str]) -> list[SharedSession]:
    """Select the sessions for one person, given the level of each project that is shared with them."""
    shown = [body for body in bodies if body.project in levels and body.project != NO_PROJECT and not body.overdue]
    return [
        SharedSession(levels[body.project], encode_body(reduced(body, levels[body.project])))
        for body in shown[:SESSIONS_MAX]
    ]


def shared_row_untrusted(session: SharedSession, sender: Member) -> replies.Session:
    """Convert another person's session to a row of ``fleet``; machine and person are those that the link proved.

    Raises:
        Malformed: It is no valid session.
    """
    see = session.see if session.see in LEVELS else LEVELS[0]
    body = reduced(body_untrusted(session.body), see)
    row = fleet_row(body, node=base32(sender.node), node_name=sender.name, heard_ms=0, stale=False, now_ms=0)
    return row | {"shared_by": sender.owner_name, "see": see}
