"""Counting of the agents that run tasks on this machine, whose login pays for them whoever asked."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from mesh.base.names import base32
from node.base.agents.event_stream import EventParser
from node.base.agents.pricing import ModelTotal, cost_of
from node.base.agents.registry import find_agent
from node.base.agents.task_events import AgentFinished, Event, ModelReply
from node.base.journal.journal import Journal
from node.base.journal.store import Entry
from node.base.messages.agents import COST_MICRO_MAX, TOKENS_MAX, AgentReport
from node.base.supervisor import run_supervised
from node.limits.spend import store
from node.limits.spend.ledger import RETRY_S, TASK, FleetLedger
from node.limits.spend.sandbox_meter import PERIOD_S
from node.sessions.transcripts.confined import confined
from node.sessions.transcripts.sandbox_home import read_home, read_on, transcripts_in
from node.sessions.transcripts.store import ReadPosition
from node.sessions.transcripts.transcript_state import TranscriptState
from node.tasks.agent.conversations import CONVERSATION_BYTES_MAX, CONVERSATION_FILE
from node.tasks.agent.monitor import REPLIES_MAX
from node.tasks.executor.output_log import STDOUT
from node.tasks.service import Tasks
from node.tasks.state.output_reader import Frame
from node.tasks.state.task import WORKED, Key, Task

MODELS_MAX = 16
"""Models of one task that are counted apart; further ones count as unknown."""
_RECENT_MS, _OLDER_S = 86_400_000, 2.0

_log = logging.getLogger(__name__)


class TaskTally:
    """Tokens of one task by model; a reply that is reported again counts with its highest counts."""

    def __init__(self) -> None:
        self._replies: dict[str, tuple[int, ...]] = {}
        self._models: dict[str, list[int]] = {}

    def take(self, events: list[Event]) -> bool:
        """Add events; returns whether any was about usage."""
        for reply in events:
            if isinstance(reply, ModelReply):
                old = self._replies.get(reply.message, (0,) * 5)
                new = tuple(map(max, old, reply.tokens))
                if len(self._replies) < REPLIES_MAX or reply.message in self._replies:
                    self._replies[reply.message] = new
                model = reply.model if reply.model in self._models or len(self._models) < MODELS_MAX else "unknown"
                self._models[model] = [
                    total + high - low
                    for total, high, low in zip(self._models.get(model, [0] * 5), new, old, strict=True)
                ]
        return any(isinstance(event, ModelReply) for event in events)

    def totals(self, report: AgentReport | None, model: str) -> list[ModelTotal]:
        """Return the tokens; those that only the final report has count for the most used model, else for the given
        one.
        """
        found = [
            ModelTotal(name, one[0], one[4], one[1], one[2], one[3]) for name, one in self._models.items() if any(one)
        ]
        found.sort(key=lambda one: -(one.input + one.cache_read + one.write_5m + one.write_1h))
        if report is None:
            return found
        output = max(0, report.output_tokens - sum(one.output for one in found))
        if not found:
            return [ModelTotal(model or "unknown", report.input_tokens, output, 0, 0, 0)]
        return [replace(found[0], output=found[0].output + output), *found[1:]]


@dataclass(slots=True)
class TaskWatch:
    """A task that is being counted."""

    task: Task
    agent: str
    model: str
    tally: TaskTally = field(default_factory=TaskTally)
    positions: dict[str, ReadPosition] = field(default_factory=dict)
    lock: trio.Lock = field(default_factory=trio.Lock)
    turns_before_result: int | None = None
    is_in_first_reply: bool = False

    def note_progress(self, state: TranscriptState) -> None:
        """Note whether the conversation has grown by at most one reply since none of the task's calls had ended."""
        if all(call.ended_ms < (self.task.started_ms or 0) for call in state.finished):
            self.turns_before_result = state.turns
        self.is_in_first_reply = self.turns_before_result is not None and state.turns <= self.turns_before_result + 1

    def read_transcripts(self, folder: Path) -> list[Event]:
        """Return the task's new replies, from its home and from the copy that outlives it; blocks.

        The output of Codex names neither the model nor the tokens of a reply. Earlier replies are those of the task
        that it continues.
        """
        readings, self.positions, _ = read_home(self.agent, folder / "home", "", self.positions)
        if own := [one for one in self.positions.values() if not one.helper]:
            self.note_progress(max(own, key=lambda one: one.last_ms).state)
        else:
            self.is_in_first_reply = False
        replies = [(usage, one.times) for one in readings for usage in one.usages]
        if self.task.final:
            for copy in transcripts_in(self.agent, confined(folder, CONVERSATION_FILE)):
                if read := read_on(copy, None, CONVERSATION_BYTES_MAX):
                    replies += [(usage, read.times) for usage in read.usages]
        since_ms = self.task.started_ms or 0 if self.task.spec.agent and self.task.spec.agent.continues else 0
        return [
            ModelReply(one.message_id, one.model, (one.input, one.cache_read, one.write_5m, one.write_1h, one.output))
            for one, times in replies
            if times.get(one.message_id, since_ms) >= since_ms
        ]


class TaskMeter:
    """Follows the output of each agent's task, and books its use; ``show`` runs beside that for each task."""

    def __init__(
        self, ledger: FleetLedger, tasks: Tasks, journal: Journal, show: Callable[[Key], Awaitable[None]]
    ) -> None:
        self._show = show
        self._ledger, self._tasks, self._journal = ledger, tasks, journal
        self._followed: set[Key] = set()
        self._watches: dict[Key, TaskWatch] = {}
        self._listening = trio.CancelScope()

    def is_in_first_reply(self, key: Key) -> bool:
        """Return whether the last look found a task's transcript, and the task had not come past its first reply."""
        return key in self._watches and self._watches[key].is_in_first_reply

    def count_again(self) -> None:
        """Look at the stored tasks again, since a missing price may be known now."""
        self._listening.cancel()

    async def run(self) -> None:
        """Count the stored tasks, and then each that starts, until cancelled."""
        self._followed.clear()
        async with trio.open_nursery() as nursery:
            while True:
                try:
                    since_ms = self._ledger.clock().wall_ms
                    self._start_stored(nursery, since_ms - _RECENT_MS)
                    nursery.start_soon(self._start_older, nursery)
                    self._ledger.troubles.pop("tasks", None)
                    with trio.CancelScope() as self._listening:
                        await self._journal.read(since_ms, partial(self._take, nursery), follow=True)
                except MeshError as error:
                    self._ledger.troubles["tasks"] = error.message
                    await trio.sleep(RETRY_S)

    def _start_stored(self, nursery: trio.Nursery, since_ms: int) -> None:
        for task in self._tasks.context.store.recent(since_ms):
            if task.spec.agent and not self._is_settled(task):
                self._start(nursery, task)

    async def _start_older(self, nursery: trio.Nursery) -> None:
        """Look at the older tasks once the node has started: they are many, and nearly all are settled."""
        await trio.sleep(_OLDER_S)
        try:
            self._start_stored(nursery, 0)
        except MeshError:
            self.count_again()

    async def _take(self, nursery: trio.Nursery, entries: list[Entry]) -> None:
        await trio.lowlevel.checkpoint()
        for entry in entries:
            if entry.event.startswith("task.") and entry.fields.get("side") == WORKED:
                for task in self._tasks.context.store.find(str(entry.fields.get("task"))):
                    self._start(nursery, task)

    def _start(self, nursery: trio.Nursery, task: Task) -> None:
        if (
            task.key.side == WORKED
            and task.spec.agent
            and task.started_ms is not None
            and task.key not in self._followed
        ):
            self._followed.add(task.key)
            nursery.start_soon(run_supervised, "counting the spending", self._follow, task.key)
            nursery.start_soon(run_supervised, "the sessions of tasks", self._show, task.key)

    def _is_settled(self, task: Task) -> bool:
        """Return whether the ledger has all that the report of an ended task says, with a price."""
        if not task.final or task.agent is None:
            return False
        booked = self._ledger.database.read(store.booked, TASK, f"{task.text_id} {task.key.attempt}").values()
        is_paid = sum(one.micro for one in booked) >= (task.agent.cost_micro or 1) and not any(
            one.unpriced for one in booked
        )
        return is_paid and (
            task.agent.cost_micro is not None
            or sum(one.tokens for one in booked) >= task.agent.input_tokens + task.agent.output_tokens > 0
        )

    async def _follow(self, key: Key) -> None:
        source = f"task {key.task.hex()}"
        while True:
            try:
                await self._count(key, source)
                break
            except (MeshError, OSError) as error:
                if source not in self._ledger.troubles:
                    _log.error("the use of a task is not counted: %s", error)
                self._ledger.troubles[source] = f"the use of a task is not counted: {error}"
                self._ledger.note_change()
                await trio.sleep(RETRY_S)
        self._ledger.troubles.pop(source, None)
        self._followed.discard(key)

    async def _count(self, key: Key, source: str) -> None:
        task = self._tasks.context.store.get(key)
        if task is None or task.spec.agent is None:
            return
        watch = self._watches[key] = TaskWatch(task, task.spec.agent.agent, task.spec.agent.model)
        try:
            await self._read_to_end(watch, source)
        except (MeshError, OSError):
            task = self._tasks.context.store.get(key)
            if task is not None and not task.final:  # Else its report is all that is left.
                raise
        finally:
            del self._watches[key]
        watch.task = self._tasks.context.store.get(key) or watch.task
        await self._book(watch)

    async def _read_to_end(self, watch: TaskWatch, source: str) -> None:
        if _counts_transcripts(watch.agent):
            while (task := self._tasks.context.store.get(watch.task.key)) is not None and not task.final:
                await self._book(watch)
                self._ledger.troubles.pop(source, None)
                await trio.sleep(PERIOD_S)
            return
        parser = EventParser(watch.agent)
        async with aclosing(self._tasks.follow(watch.task.key)) as pieces:
            async for piece in pieces:
                if (
                    isinstance(piece, Frame)
                    and piece.stream == STDOUT
                    and watch.tally.take(parser.take_untrusted(piece.data))
                    and not watch.task.final
                ):
                    await self._book(watch)
                    self._ledger.troubles.pop(source, None)

    async def with_counted(self, task: Task, report: AgentReport) -> AgentReport:
        """Complete the report of a task that has just exited from its transcripts; an unknown cost stays None."""
        if task.spec.agent is None or not _counts_transcripts(task.spec.agent.agent):
            return report
        watch, folder = (
            TaskWatch(task, task.spec.agent.agent, task.spec.agent.model),
            self._tasks.context.folder_of(task.key),
        )
        while True:
            before = watch.positions
            watch.tally.take(await trio.to_thread.run_sync(watch.read_transcripts, folder))
            if sum(one.offset for one in watch.positions.values()) <= sum(one.offset for one in before.values()):
                break
        self._ledger.check_prices()
        totals = watch.tally.totals(None, watch.model)
        micro = cost_of(totals, self._ledger.prices.table).micro if totals else None
        if micro is not None:
            report = replace(report, cost_micro=min(max(micro, report.cost_micro or 0), COST_MICRO_MAX))
        if report.input_tokens or report.output_tokens:
            return report
        read = sum(one.input + one.cache_read + one.write_5m + one.write_1h for one in totals)
        written = sum(one.output for one in totals)
        return replace(report, input_tokens=min(read, TOKENS_MAX), output_tokens=min(written, TOKENS_MAX))

    async def book_run(self, project: str, model: str, events: list[Event]) -> None:
        """Book an ended run that has left neither a task nor a transcript, as a task of its own."""
        tally, report = TaskTally(), AgentReport()
        tally.take(events)
        for one in events:
            if isinstance(one, AgentFinished):
                report = AgentReport("", one.cost_micro, one.input_tokens, one.output_tokens)
        name, at_ms = base32(self._tasks.context.entropy(16)), self._ledger.clock().wall_ms
        await self._ledger.book_task(name, 1, project, at_ms, tally.totals(report, model), report.cost_micro or 0)

    async def look(self) -> None:
        """Book what the running tasks have used by now."""
        for watch in list(self._watches.values()):
            with suppress(MeshError):  # The task's own loop reports it.
                await self._book(watch)

    async def _book(self, watch: TaskWatch) -> None:
        async with watch.lock:
            if _counts_transcripts(watch.agent):
                folder = self._tasks.context.folder_of(watch.task.key)  # A workspace changes it at start and end.
                watch.tally.take(await trio.to_thread.run_sync(watch.read_transcripts, folder))
            task, report = watch.task, watch.task.agent
            at_ms, totals = task.ended_ms or self._ledger.clock().wall_ms, watch.tally.totals(report, watch.model)
            await self._ledger.book_task(
                task.text_id,
                task.key.attempt,
                task.spec.project,
                at_ms,
                totals,
                report.cost_micro or 0 if report else 0,
            )


def _counts_transcripts(agent: str) -> bool:
    record = find_agent(agent)
    return bool(record and record.task and record.task.usage_in_transcripts)
