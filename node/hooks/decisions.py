"""Journal rows for the gate's decisions, as the hooks of sessions and of delegated agents report them."""

from __future__ import annotations

import os
from contextlib import suppress

from mesh.base.clock import rfc3339
from mesh.base.codec import Malformed
from node.base.journal.journal import Journal
from node.base.system.disk import read_start
from node.hooks.event import HookEvent, parse_report_untrusted
from node.hooks.protocol import PRE_TOOL_USE
from node.hooks.spool import SPOOL, SPOOL_BYTES_MAX

_FIELDS = ("decision", "project", "subject", "verdict", "source", "confidence", "because", "took_ms")


def record_decision(journal: Journal, event: HookEvent, **known: object) -> None:
    """Add a ``gate.decided`` row if the gate had a verdict on a call; ``known`` fields replace those that the hook
    claims.
    """
    if event.name == PRE_TOOL_USE and event.decision and event.decision.get("verdict") in ("allow", "ask", "deny"):
        claimed = {name: event.decision.get(name) for name in _FIELDS}
        journal.record(
            "gate.decided", **{"agent": event.agent, "session": event.session, "tool": event.tool, **claimed, **known}
        )


def record_spooled(journal: Journal, gate_dir: str, now_ms: int) -> None:
    """Move the decisions that no node took to the journal, each with its own time as ``decided_at``."""
    path = f"{gate_dir}/{SPOOL}"
    with suppress(OSError):
        data = read_start(path, SPOOL_BYTES_MAX) or b""
        os.unlink(path)
        for line in filter(None, data.split(b"\n")):
            with suppress(Malformed):
                event = parse_report_untrusted(line, now_ms).event
                record_decision(journal, event, decided_at=rfc3339(event.at_ms))
