"""Cost, context and failures of this machine's recent sessions, for insights."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.readonly_db import WholeFile
from node.base.agents.pricing import PRICES, cost_of
from node.base.journal.journal import Journal
from node.learning.review.insights import FAILING_SESSIONS_MIN, FAILURES_MIN, FULL_PCT, WEEK_MS, SessionUse
from node.sessions.status.summary import NO_PROJECT, context_pct
from node.sessions.transcripts import store
from node.sessions.transcripts.failures_and_corrections import repeated_failures
from node.sessions.watcher import Watcher

SESSIONS_MAX = 20_000
"""Sessions of two weeks that insights compare; older ones are left out."""
FULL_EVENT = "session.context"
_READ_MS = 600_000


def read_sessions(path: Path, now_ms: int) -> tuple[list[SessionUse], list[tuple[bytes, int, int]]]:
    """Read the sessions and the repeated failures of two weeks from ``sessions.db``; blocks.

    Raises:
        Damaged: The file cannot be read.
    """
    since_ms = now_ms - 2 * WEEK_MS
    failures = partial(repeated_failures, since_ms=since_ms, count_min=FAILURES_MIN, sessions_min=FAILING_SESSIONS_MIN)
    with closing(WholeFile(path, changing=True)) as file:
        return file.read(partial(_uses, since_ms), time_ms_max=_READ_MS), file.read(failures, time_ms_max=_READ_MS)


def _uses(since_ms: int, connection: Connection) -> list[SessionUse]:
    found = []
    for row in store.sessions_since(connection, since_ms, SESSIONS_MAX):
        if position := store.main_position(connection, row.agent, row.session):
            micro = cost_of(store.totals_of(connection, row.agent, row.session), PRICES, position.state.costs).micro
            found.append(
                SessionUse(row.session, row.last_ms, (micro or 0) / 1_000_000, context_pct(position.state, PRICES) or 0)
            )
    return found


async def run_recording_context(watcher: Watcher, journal: Journal, start_ms: int) -> None:
    """Record each time that a session's context becomes nearly full, until cancelled: after a compaction nothing else
    shows it.
    """
    before: set[str] = set()
    with watcher.changes() as changes:
        async for _ in changes:
            bodies = (state.body for state in watcher.listed())
            full = {
                body.session: body
                for body in bodies
                if (body.context_pct or 0) > FULL_PCT and body.last_active_ms >= start_ms
            }
            for body in (full[session] for session in full.keys() - before):
                project = None if body.project == NO_PROJECT else body.project
                journal.record(
                    FULL_EVENT, agent=body.agent, session=body.session, project=project, context_pct=body.context_pct
                )
            before = set(full)
