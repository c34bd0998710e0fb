"""Connection of the session watcher to the hooks, the journal and the gate."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import trio

from mesh.base.clock import Now
from node.home.paths import Home
from node.hooks.plugins.receipts import installed_since_ms
from node.hooks.server import Hooks
from node.journal.journal import Journal
from node.sessions.history import SessionHistory
from node.sessions.watcher import Watcher, run_watch


async def run_sessions(watcher: Watcher, hooks: Hooks, journal: Journal, home: Home, clock: Callable[[], Now]) -> None:
    """Watch the sessions and record their changes, until cancelled."""
    history = SessionHistory(journal, clock().wall_ms)
    watcher.recall(history.recalled())
    hooks.observe(watcher.observe)
    watcher.expect_hooks(partial(installed_since_ms, home))
    async with trio.open_nursery() as nursery, watcher.changes() as changes:
        nursery.start_soon(run_watch, watcher)
        async for _ in changes:
            history.record(watcher.listed(), clock().wall_ms)
