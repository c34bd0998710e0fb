"""Runs the search for insights daily and every ten decisions."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from mesh.base.errors import MeshError
from node.base.journal.journal import Journal

DECISIONS = 10
FIRST_S = 600.0
"""Seconds from the node's start to the first search, unless decisions come earlier."""
DAY_S = 86_400.0
PAUSE_FACTOR = 500
"""Pause after a search as a multiple of its time, so that searches take at most 0.2 % of a core."""

_log = logging.getLogger(__name__)


async def run_searching(journal: Journal, search: Callable[[], Awaitable[object]], is_on: Callable[[], bool]) -> None:
    """Call ``search`` whenever it is due, until cancelled."""
    due_s, searched = trio.current_time() + FIRST_S, 0
    while True:
        with trio.move_on_at(due_s):
            while journal.counts["gate.decided"] < searched + DECISIONS:
                await journal.wait_written()
        began_s, searched = trio.current_time(), journal.counts["gate.decided"]
        try:
            if is_on():
                await search()
        except MeshError as error:
            _log.warning("no insights can be found: %s", error.message)
        due_s = began_s + DAY_S
        await trio.sleep(min(DAY_S, PAUSE_FACTOR * (trio.current_time() - began_s)))
