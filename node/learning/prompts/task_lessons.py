"""Gives lessons to the delegated agents that run here, and credits them when the task has ended.

The worker chooses them from its own view, unless it may not read lessons; then they come with the task. The journal has
their ids, for the credit after a restart.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import trio

from hive.advice.curriculum import Work
from hive.knowledge.curator import Curator
from hive.unit import FAILURE, LESSON
from mesh.base.codec import encode
from mesh.base.crypto import digest
from mesh.base.errors import MeshError, Usage
from node.base.journal.journal import Journal
from node.base.messages.tasks import ARGV_BYTES_MAX, LESSONS_BYTES_MAX, TaskSpec
from node.base.projects.of_task import identity_of_task
from node.base.storage.checksummed import store_object
from node.hooks.protocol import SUBAGENT_START, TRIGGERS_FILE
from node.learning.prompts.teacher import Teacher
from node.learning.prompts.work import task_work
from node.tasks.service import Tasks
from node.tasks.state.task import Task

GIVEN, CREDITED = "lessons.given", "lessons.credited"
UNCREDITED_MAX = 256
"""Latest tasks with lessons whose credit is made up for after a restart; earlier ones give none."""
_SLASH_COMMAND = re.compile(r"\s*/[\w:-]+(\s|\Z)")

_log = logging.getLogger(__name__)


def outcome_of(task: Task) -> bool | None:
    """Tell if a task's work went well; None unless its agent worked and reported the end itself."""
    if task.state == "done":
        return True
    return False if task.state == "failed" and task.agent is not None and task.agent.output_tokens else None


def _work_of(spec: TaskSpec, tree: Path) -> Callable[[], Work] | None:
    """Return the function that describes a task's work; None if it gets no lessons.

    A job's step has its own already, and a slash command would take them for its arguments.
    """
    agent = spec.agent
    if agent is None or spec.step is not None or _SLASH_COMMAND.match(agent.prompt):
        return None
    return partial(task_work, spec.project, str(tree), os.fsdecode(spec.folder), agent.prompt, identity_of_task(spec))


class TaskLessons:
    """The lessons of the tasks that this machine runs."""

    def __init__(self, teacher: Teacher, curator: Curator, tasks: Tasks, journal: Journal) -> None:
        self._teacher, self._curator, self._tasks, self._journal = teacher, curator, tasks, journal
        self._send, self._given = trio.open_memory_channel[tuple[Task, Sequence[str]]](0)

    async def text_for(self, task: Task, tree: Path) -> str:
        """Return the lessons for a task that starts now, and leave those for its calls and sub-agents to its gate."""
        if (find_work := _work_of(task.spec, tree)) is None:
            return ""
        assert task.spec.agent is not None
        is_continued = bool(task.spec.agent.continues)
        at_calls = {}
        if task.spec.lessons and self._tasks.context.is_mine(task.key.requester):
            text = task.spec.lessons.replace("\0", "")
        else:
            curriculum = await self._teacher.curriculum(find_work, task.key.requester)
            text = curriculum.text
            if curriculum.lessons and not is_continued:
                self._record(GIVEN, task, lessons=curriculum.lessons)
                await self._journal.flush()
                await self._send.send((task, curriculum.lessons))
            if not is_continued:
                at_calls = await self._teacher.at_calls(find_work, task.key.requester)
        if text or at_calls:
            fields = {
                "triggers": {key: trigger for key, (trigger, _) in at_calls.items()},
                "texts": {key: quoted for key, (_, quoted) in at_calls.items()},
                SUBAGENT_START: text,
            }
            path = f"{self._tasks.context.folder_of(task.key)}/{TRIGGERS_FILE}"
            await trio.to_thread.run_sync(partial(store_object, path, fields, durable=False))
        if is_continued:  # The conversation has its lessons, but a new sub-agent has none.
            return ""
        return text

    async def text_to_send(self, spec: TaskSpec, tree: Path) -> str:
        """Return the lessons that go with a task of this machine; none if its offer would become too large."""
        if (find_work := _work_of(spec, tree)) is None:
            return ""
        text = (await self._teacher.curriculum(find_work, self._tasks.context.me)).text
        return text if len(text.encode()) <= min(LESSONS_BYTES_MAX, ARGV_BYTES_MAX - len(encode(spec))) else ""

    async def run(self) -> None:
        """Credit lessons as their tasks end, until cancelled."""
        given, credited = (
            {
                (row.fields["task"], row.fields["attempt"]): row.fields["lessons"]
                for row in self._journal.latest(event, limit=count)
            }
            for event, count in ((GIVEN, UNCREDITED_MAX), (CREDITED, 2 * UNCREDITED_MAX))
        )
        async with trio.open_nursery() as nursery:
            for name, attempt in given.keys() - credited.keys():
                with suppress(Usage):  # The task was removed.
                    if (task := self._tasks.task(name)).key.attempt == attempt:
                        nursery.start_soon(self._credit, task, given[name, attempt])
            async for task, lessons in self._given:
                nursery.start_soon(self._credit, task, lessons)

    async def _credit(self, task: Task, lessons: Sequence[str]) -> None:
        """Count a task's end once for each note. A failed task does not show that a known failure came back."""
        try:
            good = outcome_of(task if task.final else await self._tasks.wait_final(task.key))
            categories = {True: (LESSON, FAILURE), False: (LESSON,), None: ()}[good]
            found = await trio.to_thread.run_sync(
                lambda: [one for name in lessons for one in self._curator.view.starting_with(name)]
            )
            found = [lesson for lesson in found if lesson.mine and lesson.category in categories]
            for lesson in found:
                source = digest(task.key.task, b"%d" % task.key.attempt, lesson.key, size=16, person=b"hivemesh-credit")
                await self._curator.credit(lesson.key, source, bool(good))
            self._record(CREDITED, task, lessons=[lesson.lesson for lesson in found], good=good)
        except MeshError as error:
            _log.warning("task %s: its lessons are credited at the next start: %s", task.text_id, error.kind)

    def _record(self, event: str, task: Task, **fields: object) -> None:
        self._journal.record(
            event, task=task.text_id, attempt=task.key.attempt, project=task.spec.project or None, **fields
        )
