"""The closed list of event names, and the form in which an event's fields are stored.

Scripts rely on the names, so names are added and never changed.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from itertools import islice
from typing import Any

from hive.redaction.redact import redact
from node.base.agents.transcript import encodable, fit

_TASK_STATES = (
    "queued",
    "offered",
    "asking",
    "accepted",
    "starting",
    "running",
    "done",
    "failed",
    "cancelled",
    "timed_out",
    "refused",
    "lost",
)
_JOB_WORDS = (
    "started",
    "planning",
    "waiting",
    "running",
    "held",
    "ready",
    "accepted",
    "discarded",
    "failed",
    "cancelled",
    "step",
    "checked",
    "retried",
    "ordered",
    "blocked",
    "stopped",
    "stuck",
)
EVENTS = (
    *("session.started", "session.status", "session.ended", "session.context"),
    *("gate.decided", "gate.amended", "gate.mode", "rule.added", "rule.removed", "insight.shown"),
    *("inbox.asked", "inbox.answered", "inbox.expired"),
    *("lessons.given", "lessons.credited"),
    *("say.queued", "say.handed", "say.delivered", "say.dropped"),
    *("work.submitted", "work.started", "work.applied"),
    *(
        "mail.sent",
        "mail.held",
        "mail.arrived",
        "mail.shown",
        "mail.taken",
        "mail.done",
        "mail.expired",
        "mail.refused",
    ),
    *("role.bound", "role.freed", "role.lost"),
    *("share.added", "share.removed", "share.asked"),
    *("terminal.opened", "terminal.restarted", "terminal.renamed", "terminal.ended", "terminal.removed"),
    *(
        "session.moved",
        "session.arrived",
        "session.paused",
        "session.resumed",
        "session.stopped",
        "session.commands_ended",
        "session.restarted",
        "session.not_restarted",
        "session.checkpoint",
    ),
    *("hold.on", "hold.off", "limit.near", "limit.reached", "quota.braked", "quota.freed", "health.on", "health.off"),
    *(
        "token.issued",
        "token.changed",
        "token.revoked",
        "update.offered",
        "update.started",
        "update.done",
        "update.failed",
        "backup.made",
        "backup.restored",
    ),
    *("claim.taken", "claim.freed", "claim.broken"),
    *(f"job.{word}" for word in _JOB_WORDS),
    *(f"task.{state}" for state in _TASK_STATES),
)
TEXT_BYTES_MAX = 1_024
"""Bytes of one text in the journal; the rest is cut off."""
ITEMS_MAX = 32
"""Items of one list or object in the journal; further ones are left out."""
DEPTH_MAX = 3
"""Levels of lists and objects in the journal; deeper ones become null."""


def stored(value: object, depth: int = 0) -> Any:
    """Convert a field to a JSON value of limited size without secrets."""
    if isinstance(value, str):
        # Redacted before the last cut, which could leave the start of a secret that is no longer recognised.
        return fit(redact(encodable(value[: 8 * TEXT_BYTES_MAX])), TEXT_BYTES_MAX)
    if isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    if isinstance(value, Mapping) and depth < DEPTH_MAX:
        return {
            fit(stored(str(name)) if depth else name, 64): stored(item, depth + 1)
            for name, item in islice(value.items(), ITEMS_MAX)
        }
    if isinstance(value, (list, tuple)) and depth < DEPTH_MAX:
        return [stored(item, depth + 1) for item in value[:ITEMS_MAX]]
    return None
