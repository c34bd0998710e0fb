"""Declaration and handlers of the review of the gate's decisions, and the schedule of the search for insights."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import trio

from hive.unit import LESSON
from mesh.base.errors import AMBIGUOUS, NOT_FOUND, MeshError, Usage
from mesh.base.names import typed_project
from mesh.base.printable import escaped
from mesh.base.throttle import throttle
from node.base.features import Feature, Node
from node.base.journal.events import ITEMS_MAX
from node.base.journal.journal import Journal
from node.base.journal.store import DecisionFilter, find_decisions
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.gate.accepted_lines import AUTO
from node.learning.gate.feature import GATE
from node.learning.review import insights
from node.learning.review.decisions import ANSWERS, Decision, decisions_in, folded, gate_answer
from node.learning.review.erase import erase_forgotten
from node.learning.review.insights import WEEK_MS, WEEKLY, Insight
from node.learning.review.session_use import FULL_EVENT, read_sessions, run_recording_context
from node.sessions.feature import WATCHER

INSIGHTS_MAX = 200
"""Insights of one answer, new ones first; further new ones come with the next."""
_RECALLED_ROWS = 1_000
_SHOWN = "insight.shown"


DECISIONS = 10
FIRST_S = 600.0
"""Seconds from the node's start to the first search, unless decisions come earlier."""
DAY_S = 86_400.0
PAUSE_FACTOR = 500
"""Pause after a search as a multiple of its time, so that searches take at most 0.2 % of a core."""

_log = logging.getLogger(__name__)


class ReviewHandlers:
    """Handlers of the views of the journal."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self.learned, self.journal, self.watcher, self.live = node.get(GATE), node.journal, node.get(WATCHER), node.live
        self._kinds: dict[str, str] = {}  # Kinds of the insights of the last search, by id.
        curator = self.learned.curator
        curator.on_forget.append(lambda keys: erase_forgotten(node.journal, keys, curator.unerased_topics))
        nursery.keep_running(REVIEW.name, run_recording_context, self.watcher, node.journal, self.learned.gate.now_ms())
        nursery.keep_running(
            REVIEW.name, run_searching, node.journal, self.search, lambda: node.live.current.gate_insights
        )

    async def decisions(self, call: Call) -> object:
        """Complete the journal's file for a command that reads it, and name the project to which that command must
        keep.
        """
        asked = call.optional_text("project", bytes_max=256)
        project = typed_project(asked) if asked else call.agent.project if call.agent else None
        call.check_read_entry(project, "this decision")
        await self.journal.flush()
        return {"project": project}

    async def review(self, call: Call) -> object:
        """Take a person's verdict on a decision; without one, only the caller is checked."""
        start, verdict = call.optional_text("decision"), call.optional_text("verdict", bytes_max=16)
        if start is None:
            return {}
        if verdict is None or verdict not in ANSWERS:
            raise Usage("the verdict must be allow or deny")
        await self.journal.flush()
        rows = await trio.to_thread.run_sync(find_decisions, self.journal.path, escaped(start).lower()) if start else []
        if len(rows) != 1:
            many = "several decisions have" if rows else "no decision has"
            raise Usage(
                f"{many} an id that starts with {start[:40]!r}",
                reason=AMBIGUOUS if rows else NOT_FOUND,
                hint="list them: hivemesh rule log",
            )
        one = folded(*rows[0])
        if one["forgotten"]:
            raise Usage("the call of this decision was forgotten, so it can teach nothing")
        ended = await self.learned.gate.correct(one, verdict)
        corrected = (one["person"] or gate_answer(one)) not in (None, verdict)
        return one | {"person": verdict, "reviewed": True, "corrected": corrected, "ended": ended}

    async def insights(self, call: Call) -> object:
        """List the insights that hold now."""
        await self.learned.proposer.learn()
        found = [*await self.search(), *insights.repeated_answers(self.learned.proposer.waiting())]
        is_new = self._new_test()
        rows = [one.json(for_agent=call.agent is not None) | {"new": is_new(one.id, one.kind)} for one in found]
        return sorted(rows, key=lambda row: not row["new"])[:INSIGHTS_MAX]

    async def project_insights(self, call: Call) -> object:
        """List the insights that the caller may read: an agent those of its project."""
        rows: Any = await self.insights(call)
        return [row for row in rows if call.may_read_entry(row["project"])]

    async def count_new(self, call: Call) -> object:
        """Count the insights of the last search that were not shown."""
        is_wanted = self._kinds and call.agent is None and self.live.current.gate_insights
        return sum(map(self._new_test(), self._kinds, self._kinds.values())) if is_wanted else 0

    async def search(self) -> list[Insight]:
        """Find the insights other than repeated answers, which the inbox has as proposals."""
        await self.journal.flush()
        now_ms = self.learned.gate.now_ms()
        were_full = [
            row.fields["session"]
            for row in self.journal.latest(FULL_EVENT, since_ms=now_ms - WEEK_MS, limit=_RECALLED_ROWS)
        ]
        found = await trio.to_thread.run_sync(self._find, were_full, now_ms)
        self._kinds = {one.id: one.kind for one in found}
        return found

    def _new_test(self) -> Callable[[str, str], bool]:
        now_ms = self.learned.gate.now_ms()
        shown_ms = {
            name: row.at_ms
            for row in self.journal.latest(_SHOWN, limit=_RECALLED_ROWS)[::-1]
            for name in row.fields["insights"]
        }
        return lambda name, kind: name not in shown_ms or (kind in WEEKLY and now_ms - shown_ms[name] > WEEK_MS)

    def _find(self, were_full: list[str], now_ms: int) -> list[Insight]:
        view, gate, rules = self.learned.curator.view, self.learned.gate, set(self.live.current.rules)
        sessions, failures = read_sessions(self.watcher.database.path, now_ms)
        return [
            *insights.accuracy_gaps(self._since(now_ms - WEEK_MS), rules, lambda project: gate.mode(project) == AUTO),
            *insights.skipped_hooks(self.live.current.danger, rules),
            *insights.cost_trend(sessions, rules, now_ms),
            *insights.context_blowouts(sessions, were_full, rules, now_ms),
            *insights.error_loops(
                ((view.lesson(key), count, among) for key, count, among in failures), view.lessons(LESSON)
            ),
        ]

    def _since(self, since_ms: int) -> Iterator[Decision]:
        for one in decisions_in(self.journal.path, DecisionFilter(since_ms)):
            trio.from_thread.check_cancelled()
            yield one

    async def shown(self, call: Call) -> object:
        """Record that insights were printed."""
        names = call.texts("insights", count_max=INSIGHTS_MAX, bytes_max=16 * INSIGHTS_MAX)
        for at in range(0, len(names), ITEMS_MAX):
            await self.journal.commit(_SHOWN, insights=names[at : at + ITEMS_MAX])
        return {}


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
        await throttle(min(DAY_S, PAUSE_FACTOR * (trio.current_time() - began_s)))


REVIEW: Feature[ReviewHandlers] = Feature(
    "the review of decisions",
    ReviewHandlers,
    operations=(
        Operation("rule.log", "decisions", agents="allowed"),
        Operation("rule.review", "review", agents="refused"),
        Operation("rule.suggest", "insights", agents="refused"),
        Operation("rule.suggest.project", "project_insights", agents="allowed"),
        Operation("rule.suggest.new", "count_new", agents="allowed"),
        Operation("rule.suggest.shown", "shown", agents="refused"),
    ),
)
