"""Declaration of the review of the gate's decisions."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.feature import HIVE
from node.learning.gate.feature import GATE
from node.learning.review.erase import erase_forgotten
from node.learning.review.handlers import ReviewHandlers
from node.learning.review.schedule import run_searching
from node.learning.review.session_use import run_recording_context
from node.sessions.feature import WATCHER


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
