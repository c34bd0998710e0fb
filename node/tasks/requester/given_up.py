"""The inbox item that names the detached tasks which gave up waiting for their machine.

It follows from the stored tasks, so it outlives a restart. A task leaves it when it is dismissed, retried or deleted.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from functools import partial

import trio

from mesh.base.clock import rfc3339
from mesh.base.errors import write_fault
from node.base.messages.inbox import PROBLEM
from node.base.system.disk import replace_file
from node.base.system.open_at import read_file
from node.base.wakeup import Wakeup
from node.inbox.sources.questions import NodeQuestions, Question
from node.tasks.state.approval_request import command_line
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

REASONS = ("unreachable", "expired", "unheard")
"""Reasons with which a task ends because its machine stayed away: before, during and after its offer."""
LISTED_MAX = 10
"""Tasks that the item lists; the others are counted, and dismissed with them."""
COMMAND_CHARS_MAX = 200
LOOK_S = 3_600.0
"""Pause after which the item drops the tasks that were deleted meanwhile."""
DISMISSED = "dismissed"
"""File in the folder of a task that the person has seen in the item."""
_KEY = "tasks given up"


class GivenUpTasks:
    """Keeps the item current."""

    def __init__(self, context: TaskContext, questions: NodeQuestions) -> None:
        self._context = context
        self._questions = questions
        self._changed = Wakeup()

    def observe(self, task: Task) -> None:
        """Take a task's new state, which may add it to the item or take its earlier attempt out."""
        if task.is_detached and (task.reason in REASONS or task.key.attempt > 1):
            self._changed.set()

    async def run(self) -> None:
        """Follow the tasks until cancelled."""
        while True:
            if tasks := [task for task in self._context.store.ended_for(REASONS) if self._waits(task)]:
                await self._questions.ask_person(self._question(tasks))
            else:
                self._questions.withdraw(_KEY)
            await self._changed.wait(LOOK_S)

    def _waits(self, task: Task) -> bool:
        next_attempt = dataclasses.replace(task.key, attempt=task.key.attempt + 1)
        if not task.is_detached or self._context.store.get(next_attempt) is not None:
            return False
        with self._context.opened(task) as at:
            return at >= 0 and not read_file(at, DISMISSED, 1)

    def _question(self, tasks: Sequence[Task]) -> Question:
        what = f"{len(tasks)} tasks gave up waiting for their machine"
        if len(tasks) == 1:
            what = f"a task gave up waiting for {self._machine_of(tasks[0])}"
        lines = []
        for task in tasks[:LISTED_MAX]:
            command = command_line(task.spec)
            if len(command) > COMMAND_CHARS_MAX:
                command = f"{command[:COMMAND_CHARS_MAX]}…"
            lines.append(f"{command} (for {self._machine_of(task)}, sent {rfc3339(task.created_ms)})")
            lines.append(f"  {task.detail}")
            lines.append(f"  to send it again: hivemesh task retry {task.text_id[:12]}")
        if len(tasks) > LISTED_MAX:
            lines.append(f"and {len(tasks) - LISTED_MAX} more: hivemesh task list --all")
        return Question(_KEY, PROBLEM, what, "\n".join(lines), partial(self._dismiss, tasks), ("ok",))

    def _machine_of(self, task: Task) -> str:
        member = self._context.directory.member(task.worker)
        return member.name if member else "its machine"

    async def _dismiss(self, tasks: Sequence[Task], *_: str) -> str:
        for task in filter(self._waits, tasks):
            path = self._context.folder_of(task.key) / DISMISSED
            try:
                await trio.to_thread.run_sync(partial(replace_file, path, b"\n", durable=True))
            except OSError as error:
                raise write_fault(path, error, hint="check the disk") from error
        return "noted"
