"""Connection of the session watcher to the hooks, the journal and the gate."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

import trio

from mesh.base.clock import Now
from mesh.base.errors import OurFault
from mesh.base.throttle import throttle
from node.base.home.paths import Home
from node.base.journal.journal import Journal
from node.base.supervisor import contained, run_supervised
from node.hooks.gate.compiled import write_session_facts
from node.hooks.plugins.receipts import installed_since_ms
from node.hooks.server import Hooks, ObserverRank
from node.sessions.history import HealthHistory, SessionHistory
from node.sessions.status.summary import SessionState, health_words, published
from node.sessions.watcher import Watcher, run_watch

FACTS_PAUSE_S = 0.1
"""Least time between two writes of the gate's file of session figures."""
RETRY_S = 10.0
"""Pause after that file could not be written."""

_log = logging.getLogger(__name__)


async def run_sessions(watcher: Watcher, hooks: Hooks, journal: Journal, home: Home, clock: Callable[[], Now]) -> None:
    """Watch the sessions and record their changes, until cancelled."""
    history = SessionHistory(journal, clock().wall_ms)
    health = HealthHistory(journal, clock().wall_ms)
    with contained("the history of sessions"):
        watcher.recall(history.recalled())
        watcher.recall_findings(health.recalled())
    hooks.observe(watcher.observe, ObserverRank.SESSIONS)
    watcher.expect_hooks(partial(installed_since_ms, home))

    async def record(changes: trio.MemoryReceiveChannel[None]) -> None:
        async for _ in changes:
            history.record(watcher.listed(), clock().wall_ms)
            health.record(watcher.listed())

    async with trio.open_nursery() as nursery, watcher.changes() as changes:
        nursery.start_soon(run_supervised, "watching sessions", partial(run_watch, watcher))
        nursery.start_soon(run_supervised, "the figures of sessions for rules", _run_facts, watcher, home.gate_dir)
        await run_supervised("the history of sessions", record, changes)


async def _run_facts(watcher: Watcher, gate_dir: str) -> None:
    """Keep the figures current that rules can name; those of ended sessions stay, since one can be resumed."""
    written = None
    with watcher.changes() as changes:
        async for _ in changes:
            while (facts := {s.body.key: _facts(s) for s in published(watcher.listed())}) != written:
                try:
                    await trio.to_thread.run_sync(write_session_facts, gate_dir, facts)
                    written = facts
                except OurFault as error:
                    _log.error("rules see old figures of the sessions: %s", error.message)
                if written is not facts:
                    await trio.sleep(RETRY_S)
                else:
                    await throttle(FACTS_PAUSE_S)


def _facts(state: SessionState) -> dict[str, object]:
    body = state.body
    return {
        "status": body.status,
        "health": health_words(body),
        "cost_usd": None if body.cost_micro is None else body.cost_micro / 1_000_000,
        "context_pct": body.context_pct,
        "errors": body.errors,
        "recent_errors": state.recent_errors,
        "conflict": "conflict" in body.health,
    }
