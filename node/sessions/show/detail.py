"""Full description of one session for ``session show``, with recent events read from the end of its transcript.

The events are read on request and not stored, because a stored copy could contain secrets.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from mesh.base.clock import rfc3339
from mesh.base.db import Connection
from mesh.base.errors import NOT_FOUND, Usage
from mesh.base.ids import find_by_id
from node.base.agents.pricing import ModelTotal, PriceTable, cost_of
from node.base.agents.say_label import messages_in
from node.base.agents.transcript import Kind, Row, StatedCost, one_line
from node.base.messages.sessions import EVENT_BYTES_MAX, EVENTS_MAX
from node.hooks.protocol import MAIL_SENTENCE
from node.sessions.show.turns import NOTICES
from node.sessions.status.status_rules import Life
from node.sessions.status.summary import SessionBody, SessionState, fleet_row
from node.sessions.transcripts import store
from node.sessions.transcripts.reader import last_rows
from node.sessions.transcripts.transcript_state import Redact

TAIL_BYTES_MAX = 512 << 10
"""Bytes read from the end of a transcript to find recent events."""
FILES_MAX = 50
"""Files of a session that are listed; further ones are left out."""
CANDIDATES_MAX = 5
"""Sessions that an error message lists if an id is ambiguous."""
LOOKUP_CHARS_MIN = 8
"""Characters of an id that find an unlisted session; a shorter text must be its whole id, as it may be another name."""


class NoSuchSession(Usage):
    """No session has an id with the given start."""

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message, hint=hint, reason=NOT_FOUND)


@dataclass(frozen=True, slots=True)
class SessionDetail:
    """A session's data from the database."""

    row: store.SessionRow
    position: store.ReadPosition | None
    deleted: bool
    totals: tuple[ModelTotal, ...]
    files: list[tuple[str, bool, int, int, int, int, int | None]]


def pick(connection: Connection, prefix: str, listed: Iterable[str] = ()) -> store.SessionRow | None:
    """Find a session by the start of its id.

    Args:
        connection: A reader.
        prefix: The id or its start.
        listed: Ids of the sessions of all machines that are listed.

    Returns:
        The session, or None if it is one of the listed ones that this machine's database does not have.

    Raises:
        Usage: No session, or several, have an id with this prefix.
    """
    rows = store.sessions_like(connection, prefix, CANDIDATES_MAX + 1) if prefix else []
    found = find_by_id("sessions", prefix, [*(row.session for row in rows), *listed], exact_wins=True)
    if not found and len(prefix) >= LOOKUP_CHARS_MIN:  # Versions up to 0.7.0 gave a rewound session another id.
        rows = store.sessions_with_file(connection, prefix, CANDIDATES_MAX + 1)
        if len(rows) == 1:
            return rows[0]
    if not found:
        raise NoSuchSession(
            f"no session has an id that starts with {one_line(prefix, 40)!r}", hint="list them: hivemesh fleet --all"
        )
    return next((row for row in rows if row.session == found[0]), None)


def unstored_row(body: SessionBody) -> store.SessionRow:
    """Return the row for a session that has no transcript."""
    return store.SessionRow(agent=body.agent, session=body.session, last_ms=body.last_active_ms, helpers=0, bad=0)


def load(connection: Connection, row: store.SessionRow) -> SessionDetail:
    """Load a session's data from the database."""
    position = store.main_position(connection, row.agent, row.session)
    deleted = position is None or position.helper or store.is_gone(connection, position.path)
    totals = store.totals_of(connection, row.agent, row.session)
    return SessionDetail(row, position, deleted, totals, store.files_of(connection, row.agent, row.session, FILES_MAX))


def of_sandbox(
    row: store.SessionRow, positions: Sequence[store.ReadPosition], totals: Sequence[ModelTotal]
) -> SessionDetail:
    """Return the same data for a session whose transcripts are in the home of a sandbox."""
    own = next((one for one in positions if not one.helper), None)
    return SessionDetail(
        row,
        own,
        own is None,
        tuple(totals),
        [(one.path, one.helper, one.size, one.offset, one.bad, one.oversized, None) for one in positions[:FILES_MAX]],
    )


def describe(
    loaded: SessionDetail, state: SessionState | None, life: Life, prices: PriceTable, redact: Redact
) -> dict[str, Any]:
    """Describe a session; blocks while it reads the end of the transcript.

    Args:
        loaded: The session's data from the database.
        state: The current state, or None for an old session that is not listed.
        life: Evidence about the session's process.
        prices: The price table.
        redact: Removes secrets and personal data from a text.

    Returns:
        The output of ``session show --json``; texts are redacted.
    """
    row, seen = loaded.row, loaded.position.state if loaded.position else None
    costs = seen.costs if seen else ()
    cost = cost_of(loaded.totals, prices, costs)
    return {
        "session": row.session,
        "agent": row.agent,
        "state": state and fleet_row(state.body, node="", node_name="", heard_ms=None, stale=False, now_ms=0),
        "status_source": state.source if state else None,
        "process": {"state": life.state, "why": life.why, "word": life.word},
        "last_active": rfc3339(row.last_ms),
        "turns": seen.turns if seen else None,
        "helpers": row.helpers,
        "transcript": None if state and not loaded.files else "deleted" if loaded.deleted else "present",
        "unreadable_lines": row.bad,
        "models": [_model(total, prices, costs) for total in loaded.totals],
        "cost_known_usd": cost.known_micro / 1_000_000,
        "unpriced_models": [one_line(model, 64) for model in cost.unpriced],
        "prices_of": prices.dated,
        "files": [_file(file, redact) for file in loaded.files],
        "recent": []
        if loaded.deleted or loaded.position is None
        else recent_events(row.agent, loaded.position.path, redact),
    }


def _model(total: ModelTotal, prices: PriceTable, costs: Iterable[StatedCost]) -> dict[str, Any]:
    cost = cost_of([total], prices, costs).micro
    return {
        "model": one_line(total.model, 64),
        "input": total.input,
        "output": total.output,
        "cache_read": total.cache_read,
        "cache_write": total.write_5m + total.write_1h,
        "cost_usd": None if cost is None else cost / 1_000_000,
    }


def _file(file: tuple[str, bool, int, int, int, int, int | None], redact: Redact) -> dict[str, Any]:
    path, helper, size, offset, bad, oversized, gone_ms = file
    return {
        "path": one_line(redact(path), 1_000),
        "helper": helper,
        "bytes": size,
        "read": offset,
        "unreadable_lines": bad,
        "oversized_lines": oversized,
        "gone_since": rfc3339(gone_ms),
    }


def recent_events(agent: str, path: str, redact: Redact) -> list[dict[str, Any]]:
    """Read the latest events from the end of a transcript; empty if the file cannot be read."""
    return events_of(last_rows(agent, path, TAIL_BYTES_MAX), redact)


def events_of(rows: Iterable[Row], redact: Redact) -> list[dict[str, Any]]:
    """Describe the last EVENTS_MAX events as ``{at, kind, text}``, oldest first, each in one line without secrets."""
    events = [(row, text) for row in rows if (text := _event_text(row))][-EVENTS_MAX:]
    return [
        {"at": rfc3339(row.at_ms), "kind": row.kind.value, "text": one_line(redact(text), EVENT_BYTES_MAX)}
        for row, text in events
    ]


_PLAIN = {Kind.ENDED: "the turn ended", **NOTICES}


def _event_text(row: Row) -> str:
    """Describe an event in one line; empty if it is not worth showing."""
    if row.calls:
        return "; ".join(f"{call.tool}: {call.subject}" for call in row.calls)
    if row.results:
        verdicts = [result.verdict for result in row.results if result.verdict]
        return f"the user said {'yes' if verdicts[0] == 'approve' else 'no'}" if verdicts else ""
    if row.kind is Kind.PROMPT and (messages := messages_in(row.text)):
        return "; ".join(text if by_person else f"(HiveMesh said: {text})" for text, by_person in messages)
    if row.kind in (Kind.PROMPT, Kind.REPLY, Kind.TITLE):
        return "(woken for mail)" if row.kind is Kind.PROMPT and MAIL_SENTENCE in row.text else row.text
    return "" if row.kind is Kind.NOTICE else row.text or _PLAIN.get(row.kind, "")
