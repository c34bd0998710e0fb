"""Finds out what became of a call that the gate denied, from later hook events and from the transcript."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import Literal

from mesh.base.recent import put_newest
from node.base.storage.checksummed import digest
from node.hooks.event import HookEvent
from node.hooks.protocol import AFTER_CALL, PRE_TOOL_USE
from node.sessions.status.conflicts_and_unguarded import CLOCK_SLACK_MS
from node.sessions.transcripts.transcript_state import FinishedCall, quotes_denial

CALLS_MAX = 256
"""Denied calls, and allowed calls, whose end is awaited; beyond it the oldest is forgotten."""

CallKey = tuple[str, str, str]


class Denials:
    """The denied calls whose outcome is not known yet."""

    def __init__(self) -> None:
        self.pending: dict[CallKey, HookEvent] = {}
        self._allowed: dict[CallKey, HookEvent] = {}

    def observe(self, event: HookEvent) -> HookEvent | None:
        """Take a hook event; returns the denied call that it proves to have run."""
        if event.name == PRE_TOOL_USE:
            is_denied = (event.decision or {}).get("verdict") == "deny"
            calls = self.pending if is_denied else self._allowed
            if not is_denied:
                self.pending.pop(_key(event), None)  # The agent repeats the call, and now it may.
            put_newest(calls, _key(event), replace(event, tool_input={}, decision=None), CALLS_MAX)
        elif event.name in AFTER_CALL and not quotes_denial(event.text):
            key = _key(event)
            # Without ids, the end may be that of an equal call which was allowed before.
            if self._allowed.pop(key, None) is None:
                return self.pending.pop(key, None)
        return None


def _key(event: HookEvent) -> CallKey:
    call = event.call_id or digest(json.dumps([event.tool, event.tool_input], sort_keys=True))
    return event.agent, event.session, call


def outcome_of(denial: HookEvent, finished: Iterable[FinishedCall]) -> Literal["ran", "obeyed", "unknown"]:
    """Judge a denied call by the latest results in its session's transcript."""
    around = [
        call for call in finished if call.at_ms - CLOCK_SLACK_MS <= denial.at_ms <= call.ended_ms + CLOCK_SLACK_MS
    ]
    same = [call for call in around if call.call_id == denial.call_id]
    if any(call.succeeded and call.ended_ms >= denial.at_ms for call in same):
        return "ran"
    # Some hooks get no id, and a call in one of Codex's scripts has none in the transcript.
    return "obeyed" if any(call.denied for call in same or around) else "unknown"
