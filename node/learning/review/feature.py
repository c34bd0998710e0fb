"""Declaration of the review of the gate's decisions, and the schedule of the search for insights."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from mesh.base.errors import MeshError
from node.base.features import Feature, Node
from node.base.journal.journal import Journal
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.feature import HIVE
from node.learning.gate.feature import GATE
from node.learning.review.erase import erase_forgotten
from node.learning.review.handlers import ReviewHandlers
from node.learning.review.session_use import run_recording_context
from node.sessions.feature import WATCHER

DECISIONS = 10
FIRST_S = 600.0
"""Seconds from the node's start to the first search, unless decisions come earlier."""
DAY_S = 86_400.0
PAUSE_FACTOR = 500
"""Pause after a search as a multiple of its time, so that searches take at most 0.2 % of a core."""

_log = logging.getLogger(__name__)


async def run_searching(journal: Journal, search: Callable[[], Awaitable[object]], is_on: Callable[[], bool]) -> None:
    """Call ``search`` daily and every ten decisions, until cancelled."""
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


def _open(node: Node, nursery: Supervisor) -> ReviewHandlers:
    learned, curator, watcher, journal = node.get(GATE), node.get(HIVE), node.get(WATCHER), node.journal
    curator.on_forget.append(lambda keys: erase_forgotten(journal, keys, curator.unerased_topics))
    handlers = ReviewHandlers(learned, journal, watcher)
    nursery.keep_running(REVIEW.name, run_recording_context, watcher, journal, learned.gate.now_ms())
    nursery.keep_running(REVIEW.name, run_searching, journal, handlers.search, lambda: node.live.current.gate_insights)
    return handlers


REVIEW: Feature[ReviewHandlers] = Feature(
    "the review of decisions",
    _open,
    operations=(
        Operation("gate.decisions", "decisions", agents="allowed"),
        Operation("gate.review", "review", agents="refused"),
        Operation("gate.insights", "insights", agents="refused"),
        Operation("gate.insights.project", "project_insights", agents="allowed"),
        Operation("gate.insights.new", "count_new", agents="allowed"),
        Operation("gate.insights.shown", "shown", agents="refused"),
    ),
)
