"""Permission dialogs that hooks have reported, for the answers that a transcript alone does not show.

Codex writes nothing about a Yes to a patch or in a session with standing rules, and Claude Code before 2.1.332 about no
Yes at all. A call that had a dialog and then ran was approved there, unless the node answered it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import replace

from hive.unit import APPROVE, DENY
from mesh.base.recent import put_newest
from node.base.agents.calls import QUESTION_TOOLS, tool_call
from node.hooks.event import HookEvent
from node.hooks.protocol import PERMISSION_REQUEST, PRE_TOOL_USE, UNCOUNTED, WAS_UNCOUNTED
from node.inbox.items.dialog import call_key
from node.sessions.status.summary import SessionState
from node.sessions.transcripts.call_tracker import PATCH_SINCE
from node.sessions.transcripts.failures_and_corrections import CallOutcome
from node.sessions.transcripts.store import PromptDecision, source_id
from node.sessions.transcripts.transcript_state import WAITED_MS_MIN

DIALOGS_MAX = 128
"""Dialogs, and ids of calls, that are remembered for their answers; beyond it the oldest are dropped."""


class Dialogs:
    """The recent dialogs of this machine's sessions. Their decisions have no project yet and are not redacted.

    Args:
        listed: Returns the sessions.
    """

    def __init__(self, listed: Callable[[], Iterable[SessionState]]) -> None:
        self._listed = listed
        self._call_ids: dict[int, str] = {}
        self._open: dict[bytes, PromptDecision] = {}

    def observe(self, event: HookEvent) -> None:
        """Take a hook's event."""
        if event.name == PRE_TOOL_USE:
            put_newest(self._call_ids, call_key(event), event.call_id, DIALOGS_MAX)
        elif event.name == PERMISSION_REQUEST and event.interactive is not False and teaches(event):
            asked = self.decision(replace(event, call_id=event.call_id or self._call_ids.get(call_key(event), "")), "")
            put_newest(self._open, asked.source_id, asked, DIALOGS_MAX)

    def decision(self, event: HookEvent, verdict: str) -> PromptDecision:
        """Describe a decision about a call, with the session's present figures."""
        subject = tool_call(event.call_id, event.tool, dict(event.tool_input)).subject
        source = source_id(event.agent, event.call_id or f"{event.session} {event.at_ms}")
        found = PromptDecision(
            source, event.agent, event.session, "", event.cwd, event.tool, subject, verdict, event.at_ms, event.call_id
        )
        for state in self._listed():
            if state.body.key == (event.agent, event.session):
                return replace(found, cost_micro=state.body.cost_micro, errors=state.recent_errors)
        return found

    def answer(self, ended: CallOutcome) -> PromptDecision | None:
        """Return the answer that the end of a call shows, if it had a dialog for long enough."""
        asked = self._open.pop(self._source_of(ended), None)
        if asked is None or not ended.unattributed or ended.at_ms - asked.at_ms < WAITED_MS_MIN:
            return None
        return replace(asked, verdict=APPROVE if ended.outcome else DENY, at_ms=ended.at_ms, outcome=ended.outcome)

    def _source_of(self, ended: CallOutcome) -> bytes:
        since = re.fullmatch(f"{PATCH_SINCE}([0-9]+)", ended.call_id)
        if since is None:
            return source_id(ended.agent, ended.call_id)
        patches = (
            one for one in reversed(self._open.values()) if (one.session, one.tool) == (ended.session, "apply_patch")
        )
        return next((one.source_id for one in patches if int(since[1]) <= one.at_ms <= ended.at_ms), b"")


def teaches(event: HookEvent) -> bool:
    """Return whether an answer to a call is a permission, about a call that is known as a whole."""
    if asks_about_claim(event) or waited_for_count(event):
        return False
    return event.complete and bool(event.tool) and event.tool not in QUESTION_TOOLS


def waited_for_count(event: HookEvent) -> bool:
    """Return whether a call was held because a limit had no count; the answer may be about that, and not the call."""
    return not {UNCOUNTED, WAS_UNCOUNTED}.isdisjoint(event.decision or {})


def asks_about_claim(event: HookEvent) -> bool:
    """Return whether the gate asks because another session holds a file; the answer says nothing about such calls in
    general.
    """
    decision = event.decision or {}
    return (decision.get("verdict"), decision.get("source")) == ("ask", "claim")
