"""The inbox item that names the detached tasks which did not get done, and which nobody has looked at.

A second item names the runs without a time limit that have gone on for hours.
Both follow from the stored tasks, so they outlive a restart. A task leaves the first when it is dismissed, looked at,
retried or deleted.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial

import trio

from mesh.base.clock import shown_time
from mesh.base.errors import MeshError, write_fault
from mesh.base.names import NodeId
from mesh.base.throttle import throttle
from node.base.messages.inbox import PROBLEM
from node.base.messages.tasks import NO_LIMIT_S
from node.base.operations.protocol import NOTE
from node.base.peers.approvals import Effect
from node.base.system.disk import replace_file
from node.base.system.open_at import read_file
from node.base.wakeup import Wakeup
from node.inbox.sources.questions import NodeQuestions, Question
from node.tasks.state.approval_request import command_line
from node.tasks.state.context import TaskContext
from node.tasks.state.result import DISMISSED
from node.tasks.state.task import DECLINED, OUTPUT_ONLY, REQUESTED, Key, Task

REASONS = ("unreachable", "expired", "unheard")
"""Reasons with which a task ends because its machine stayed away: before, during and after its offer."""
LISTED_MAX = 10
"""Groups of tasks with the same machine and cause that the item lists; an answer applies to the others too."""
COMMANDS_MAX = 3
"""Tasks of a group whose command is shown."""
IDS_MAX = 50
"""Ids in the command that the item suggests for a group."""
COMMAND_CHARS_MAX = 200
LOOK_S = 3_600.0
"""Pause after which the item drops the tasks that were deleted meanwhile."""
GONE_S = 15.0
"""Time for which a worker must stay gone. Every machine looks gone for a moment when this one starts or wakes."""
GATHER_S = 0.5
"""Pause in which ends gather, so that they change the item once."""
DISMISSED_END = "dismissed-end"
"""File in the folder of a task whose end the person has seen. That decides nothing about its changes."""
DISMISSED_GONE = "dismissed-gone"
"""The same for an unfinished task on a worker that is gone; its end is news again."""
DISMISSED_LONG = "dismissed-long"
"""The same for a run that the person knows to be going on."""
LONG_MS = 4 * 3_600_000
"""Time after which the inbox names a run that has no time limit."""
LONG_LOOK_S = 60.0
RETRY = "retry"
_LONG_KEY = "long runs"
_KEY = "tasks given up"

_log = logging.getLogger(__name__)


class GivenUpTasks:
    """Keeps the item current."""

    def __init__(self, context: TaskContext, questions: NodeQuestions, retry: Callable[[Key], Awaitable[Task]]) -> None:
        self._context = context
        self._questions = questions
        self._retry = retry
        self._changed = Wakeup()
        self._ended: set[Key] = set()
        self._awaited: list[str] = []
        self._gone_since_s: dict[NodeId, float] = {}

    def observe(self, task: Task) -> None:
        """Take a task's new state, which may add it to the item or take its earlier attempt out."""
        if _why_named(task):
            self._ended.add(task.key)
        if task.is_detached or task.spec.wanted_s == NO_LIMIT_S:
            self._changed.set()

    @contextmanager
    def awaiting(self, ids: Sequence[str]) -> Iterator[None]:
        """Leave out some tasks while a command waits for them."""
        self._awaited += ids
        try:
            yield
        finally:
            for text_id in ids:
                self._awaited.remove(text_id)
            if self._ended:
                self._changed.set()

    async def mark_seen(self, task: Task) -> None:
        """Record that somebody has looked at the end of a task. On a full disk, the item names it all the same."""
        if task.key in self._ended:
            try:
                await self._dismiss([task])
            except MeshError as fault:
                _log.warning("task %s stays in the inbox: %s", task.text_id, fault)

    async def run(self) -> None:
        """Follow the tasks until cancelled."""
        store = self._context.store
        self._ended |= {task.key for task in store.detached_failures() if _why_named(task)}
        while True:
            ended = [task for task in map(store.get, self._ended) if task is not None and self._is_unseen(task)]
            self._ended = {task.key for task in ended}
            # One that was never sent waits for its machine, as its sender was told.
            sent = [task for task in store.live(REQUESTED) if _is_own_detached(task) and task.state != "queued"]
            tasks = [task for task in (*ended, *self._on_gone_workers(sent)) if task.text_id not in self._awaited]
            if tasks:
                tasks.sort(key=lambda task: (-task.created_ms, task.text_id))
                await self._questions.ask_person(self._question(tasks))
            else:
                self._questions.withdraw(_KEY)
            unlimited = [task for task in store.live(REQUESTED) if task.caps.limit_s(task.spec.wanted_s) == NO_LIMIT_S]
            await self._name_long_runs(unlimited)
            pause_s = LONG_LOOK_S if unlimited else LOOK_S
            await self._changed.wait(GONE_S / 3 if sent else pause_s)
            await throttle(GATHER_S)

    async def _name_long_runs(self, tasks: Sequence[Task]) -> None:
        before_ms = self._context.now_ms() - LONG_MS
        long = [task for task in tasks if task.started_ms and task.started_ms <= before_ms]
        long = [task for task in long if self._is_unseen(task, DISMISSED_LONG)][:LISTED_MAX]
        if not long:
            self._questions.withdraw(_LONG_KEY)
            return

        async def settle(_option: str, _words: str) -> str:
            await self._dismiss(long, DISMISSED_LONG)
            return "noted; nothing was stopped"

        lines = [f"{self._machine_of(task)}: {_sent_line(task)}" for task in long]
        hint = f"  to end: hivemesh task cancel {' '.join(task.text_id[:12] for task in long)}"
        summary = f"{len(long)} runs have" if long[1:] else f"a run on {self._machine_of(long[0])} has"
        what = f"{summary} gone on for over 4 hours"
        text = "\n".join([*lines, hint])
        await self._questions.ask_person(Question(_LONG_KEY, PROBLEM, what, text, settle, ("ok",), hints=(hint,)))

    def _on_gone_workers(self, tasks: Sequence[Task]) -> list[Task]:
        now_s = trio.current_time()
        workers = map(self._context.directory.member, {task.worker for task in tasks})
        gone = [worker.node for worker in workers if worker is not None and worker.state == "gone"]
        self._gone_since_s = {node: self._gone_since_s.get(node, now_s) for node in gone}
        stuck = [task for task in tasks if now_s - self._gone_since_s.get(task.worker, now_s) >= GONE_S]
        return list(filter(self._is_unseen, stuck))

    def _is_unseen(self, task: Task, mark: str = "") -> bool:
        if task.reason == OUTPUT_ONLY or self._context.store.get(task.key.next_attempt) is not None:
            return False
        with self._context.opened(task) as at:
            return at >= 0 and not any(read_file(at, name, 1) for name in (mark or _mark_of(task), DISMISSED))

    def _question(self, tasks: Sequence[Task]) -> Question:
        by_cause: dict[object, list[Task]] = {}
        for task in tasks:
            # `logs` and `show` take only one id.
            is_alone = _has_changes(task) or _has_output(task) or _has_no_machine(task) or task.reason == DECLINED
            cause = (task.worker, task.detail, _advice(task), is_alone and task.key)
            by_cause.setdefault(cause, []).append(task)
        groups = list(by_cause.values())
        described = [self._describe(group) for group in groups[:LISTED_MAX]]
        lines = [line for part in described for line in part]
        hints = [part[-1] for part in described]
        if others := sum(map(len, groups[LISTED_MAX:])):
            hints.append("  to list all: hivemesh task list --all")
            lines += [f"and {others} more", hints[-1]]
        options: tuple[str, ...] = ("ok",)
        if count := sum(map(_can_retry, tasks)):
            lines.append(f"{count} of {len(tasks)} never started; `{RETRY}` sends those again.")
            options = ("ok", RETRY, "dismiss")  # A denial means the last one.
        return Question(
            _KEY,
            PROBLEM,
            self._summary(tasks),
            "\n".join(lines),
            partial(self._settle, tasks),
            options,
            effect=lambda *_: Effect("runs your tasks again"),
            stops=("ok", "dismiss"),
            hints=tuple(hints),
        )

    def _summary(self, tasks: Sequence[Task]) -> str:
        if all(task.reason in REASONS for task in tasks):
            if len(tasks) == 1:
                return f"a task gave up waiting for {self._machine_of(tasks[0])}"
            return f"{len(tasks)} tasks gave up waiting for their machine"
        counts = Counter(_why_named(task) or "on a machine that is gone" for task in tasks)
        if len(tasks) == 1:
            return f"a task for {self._machine_of(tasks[0])} did not finish: {next(iter(counts))}"
        reasons = ", ".join(f"{count} {why}" for why, count in counts.most_common())
        return f"{len(tasks)} tasks did not finish: {reasons}"

    def _describe(self, group: Sequence[Task]) -> list[str]:
        first = group[0]
        why = first.detail.partition(NOTE)[0].strip() or f"exit code {first.exit_code}"
        if not first.final:
            why = "the machine is gone; its tasks may have run, and continue if it returns"
        lines = [f"{self._machine_of(first)}: {why}"]
        lines += [f"  {_sent_line(task)}" for task in group[:COMMANDS_MAX]]
        if len(group) > COMMANDS_MAX:
            lines.append(f"  and {len(group) - COMMANDS_MAX} more")
        ids = " ".join(task.text_id[:12] for task in group[:IDS_MAX])
        if len(group) > IDS_MAX:
            ids += f"  # the newest {IDS_MAX}"
        return [*lines, f"  {_advice(first)} {ids}"]

    def _machine_of(self, task: Task) -> str:
        member = self._context.directory.member(task.worker)
        return member.name if member else "its machine"

    async def _settle(self, tasks: Sequence[Task], option: str, _words: str) -> str:
        if option != RETRY:
            await self._dismiss(tasks)
            return "noted"
        count, problem = 0, ""
        for task in filter(_can_retry, reversed(tasks)):
            try:
                await self._retry(task.key)
                count += 1
            except MeshError as fault:
                problem = f"; not {task.text_id[:12]}: {fault.message}"
        self._changed.set()  # The item opens again for the others.
        return f"{count} sent again{problem}"

    async def _dismiss(self, tasks: Sequence[Task], mark: str = "") -> None:
        for task in filter(partial(self._is_unseen, mark=mark), tasks):
            path = self._context.folder_of(task.key) / (mark or _mark_of(task))
            try:
                await trio.to_thread.run_sync(partial(replace_file, path, b"\n", durable=True))
            except OSError as error:
                raise write_fault(path, error, hint="check the disk") from error
        self._changed.set()


def _sent_line(task: Task) -> str:
    command = command_line(task.spec)
    if len(command) > COMMAND_CHARS_MAX:
        command = f"{command[:COMMAND_CHARS_MAX]}…"
    return f"{command} (sent {shown_time(task.created_ms)})"


def _is_own_detached(task: Task) -> bool:
    return task.is_detached and task.spec.step is None and task.spec.terminal is None


def _why_named(task: Task) -> str:
    """Return the words under which the item counts an ended task; empty if it does not name that task."""
    if not (task.final and _is_own_detached(task)) or task.has_moved:
        return ""
    if task.reason in REASONS:
        return "gave up waiting"
    if not task.tells_end or task.state in ("done", "cancelled"):
        return ""
    if task.state in ("refused", "lost"):
        return task.state
    if task.never_started and not _has_output(task):
        return "not started"
    # An agent reads the exit codes of its own tasks.
    return "" if task.agent_depth else "failed"


def _advice(task: Task) -> str:
    """Return the next step for a task, up to its id."""
    if _has_changes(task):
        return f"output: hivemesh logs {task.text_id[:12]}; its changes: hivemesh diff"
    if _has_output(task):
        return "output: hivemesh logs"
    if _has_no_machine(task):
        return "to run elsewhere, copy its command from: hivemesh show"
    if task.reason == DECLINED:
        return "to start a new task, copy its command from: hivemesh show"
    if task.final:
        return "to run again: hivemesh task retry"
    if task.any_machine is None:
        return "to cancel: hivemesh task cancel"
    return "to run elsewhere, remove that machine, then: hivemesh task retry"


def _has_changes(task: Task) -> bool:
    return task.result is not None and task.result.files_changed > 0


def _has_output(task: Task) -> bool:
    """Check for a task whose command or setup has failed by itself."""
    return task.exit_code is not None and not task.missing_program


def _has_no_machine(task: Task) -> bool:
    """Check for a task that named a machine which has been removed."""
    return task.reason == "expelled" and task.any_machine is None


def _can_retry(task: Task) -> bool:
    """Check for a task that ran nothing, and that needs neither an agent's limits nor values that are not stored."""
    if _has_no_machine(task) or task.reason == DECLINED:
        return False
    return task.never_started and not _has_output(task) and not task.agent_depth and not task.spec.env


def _mark_of(task: Task) -> str:
    return DISMISSED_END if task.final else DISMISSED_GONE
