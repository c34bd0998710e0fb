"""Journal rows about sessions: ``session.started``, ``session.status``, ``session.ended``, ``health.on`` and
``health.off``.

The rows are also the memory across a restart of the node. So no change is written twice, and a status keeps its time
and reason.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from mesh.base.clock import parse_rfc3339_ms, rfc3339
from node.base.journal.journal import Journal
from node.base.journal.store import Entry
from node.sessions.status.health_checks import SCORES, Finding
from node.sessions.status.session_list import Recalled
from node.sessions.status.status_rules import STATUSES, Status
from node.sessions.status.summary import NO_PROJECT, SessionState, finding_row
from node.sessions.transcripts.store import Key

RECALLED_ROWS = 2_000
"""Rows of each event that are read at the node's start; an older status is determined anew from the transcript."""
RECALLED_MS = 14 * 86_400_000
"""Age of the rows that are read at the node's start."""
_STARTED, _STATUS, _ENDED = "session.started", "session.status", "session.ended"
_ON, _OFF = "health.on", "health.off"
_OF_STATUS = {"agent", "session", "project", "status", "since", "source", "waiting_for", "health", "pid", "hooks_only"}
_OF_CHECK = {"agent", "session", "check", "score", "since", "text"}
"""Fields that are recalled; a row without them, as another version may write it, must not keep the node from starting.
"""
_HEALTH = ("died", "retrying", "api_error", "conflict", "unguarded", "stuck")


def _recent_rows(journal: Journal, start_ms: int, *events: str) -> list[Entry]:
    since_ms = start_ms - RECALLED_MS
    rows = (row for event in events for row in journal.latest(event, since_ms=since_ms, limit=RECALLED_ROWS))
    return sorted(rows, key=lambda row: row.number)


class SessionHistory:
    """Writes the changes of sessions to the journal; what happened before ``start_ms`` to a session without rows is
    left out.
    """

    def __init__(self, journal: Journal, start_ms: int) -> None:
        self._journal = journal
        self._start_ms = start_ms
        ordered = (
            row.fields
            for row in _recent_rows(journal, start_ms, _STARTED, _STATUS, _ENDED)
            if row.fields.keys() >= _OF_STATUS and row.fields["status"] in STATUSES
        )
        self._written: dict[Key, Mapping[str, Any]] = {
            (fields["agent"], fields["session"]): fields for fields in ordered
        }
        self._states: dict[Key, SessionState] = {}

    def recalled(self) -> dict[Key, Recalled]:
        """Return the last written state of each session."""
        return {
            key: Recalled(_status(row), row["pid"], row["project"], row["hooks_only"], row.get("cleared_from", ""))
            for key, row in self._written.items()
        }

    def record(self, listed: Iterable[SessionState], now_ms: int) -> None:
        """Write a row for each session that has changed since the last call."""
        before, self._states = self._states, {state.body.key: state for state in listed}
        for key, state in self._states.items():
            if before.get(key) is not state:
                self._record(key, state, before.get(key))
        for key in before.keys() - self._states.keys():
            old = self._written.pop(key, None)
            if old and old["status"] != "ended":  # It was closed unused, and so is not listed any more.
                self._journal.record(
                    _ENDED, **{**old, "status": "ended", "since": rfc3339(now_ms), "waiting_for": None, "health": []}
                )

    def _record(self, key: Key, state: SessionState, before: SessionState | None) -> None:
        new, old = _fields(state), self._written.get(key)
        if old is None and max(state.body.since_ms or 0, state.body.last_active_ms) < self._start_ms:
            return
        if old is None and before is not None:
            old = _fields(before)
        if old is not None and _gist(old) == _gist(new):
            return
        event = _ENDED if new["status"] == "ended" else _STATUS
        if old is not None and old["status"] == new["status"] == "ended":
            if "unguarded" in new["health"] and "unguarded" not in old["health"]:
                event = _STATUS
            elif new["source"] not in ("hook", "process") or old["since"] == new["since"]:
                return
        elif old["status"] == "ended" if old else state.started_ms >= self._start_ms:
            self._journal.record(_STARTED, **new)
        self._journal.record(event, **new)
        self._written[key] = new


class HealthHistory:
    """Writes to the journal when a health check of a session turns on or off; hints are left out."""

    def __init__(self, journal: Journal, start_ms: int) -> None:
        self._journal = journal
        last = {
            (row.fields["agent"], row.fields["session"], row.fields["check"]): row
            for row in _recent_rows(journal, start_ms, _ON, _OFF)
            if row.fields.keys() >= _OF_CHECK
        }
        self._on: dict[tuple[str, str, str], Mapping[str, Any]] = {
            key: row.fields for key, row in last.items() if row.event == _ON
        }

    def recalled(self) -> dict[Key, list[Finding]]:
        """Return the checks that were last written as on."""
        found: dict[Key, list[Finding]] = {}
        for (agent, session, check), row in self._on.items():
            if check in SCORES:
                found.setdefault((agent, session), []).append(
                    Finding(check, row["score"], parse_rfc3339_ms(row["since"]) or 0, row["text"])
                )
        return found

    def record(self, listed: Iterable[SessionState]) -> None:
        """Write a row for each check that has changed since the last call."""
        on = {
            (*state.body.key, one.check): (state.body, one)
            for state in listed
            for one in state.body.findings
            if not one.hint
        }
        for key in sorted(self._on.keys() - on.keys()):
            self._journal.record(_OFF, **self._on.pop(key))
        for key, (body, finding) in on.items():
            if key not in self._on:
                project = None if body.project == NO_PROJECT else body.project
                self._on[key] = {
                    "agent": body.agent,
                    "session": body.session,
                    "project": project,
                    **finding_row(finding),
                }
                self._journal.record(_ON, **self._on[key])


def _fields(state: SessionState) -> dict[str, Any]:
    body = state.body
    return {
        "agent": body.agent,
        "session": body.session,
        "project": None if body.project == NO_PROJECT else body.project,
        "status": body.status,
        "since": rfc3339(body.since_ms),
        "source": state.source,
        "waiting_for": body.waiting_for,
        "health": [code for code in body.health if code in _HEALTH],
        "pid": state.pid,
        "hooks_only": state.hooks_only,
        **({"cut_short": body.cut_short} if body.cut_short else {}),
        **({"cleared_from": body.cleared_from} if body.cleared_from else {}),
    }


def _status(fields: Mapping[str, Any]) -> Status:
    since_ms = parse_rfc3339_ms(fields["since"] or "")
    return Status(fields["status"], since_ms, fields["waiting_for"], tuple(fields["health"]), fields["source"])


def _gist(fields: Mapping[str, Any]) -> tuple[object, ...]:
    """Return the part of a row whose change is worth a new one; without evidence, the time is merely that of the last
    line.
    """
    return fields["status"], fields["source"] == "age" or fields["since"], fields["health"]
