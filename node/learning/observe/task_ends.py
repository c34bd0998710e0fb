"""Learning from the ends of the tasks that this machine requested.

A command counts like a session with one call. A delegated agent counts for that agent's accuracy in the project, and
the reason why it failed as a failure. Tasks that were cancelled, refused or lost say nothing about the work. The
commands of jobs are left to their history, which counts a failure once for each job.
"""

from __future__ import annotations

import logging
import re
import shlex
from contextlib import suppress
from dataclasses import dataclass

import trio

from hive.knowledge.curator import Curator
from hive.observation.command_kinds import checksum
from hive.observation.signature import OUTPUT_CHARS_MAX
from hive.observation.tracker import Sighting, Tracker
from hive.unit import ACCURACY, FAILURE, Finding
from mesh.base.errors import MeshError, Usage
from node.base.agents.transcript import TEXT_CHARS_MAX
from node.base.journal.journal import Journal
from node.base.journal.store import Entry
from node.base.projects.of_task import identity_of_task
from node.learning.observe.observer import RETRY_S, Observer
from node.sessions.transcripts.failures_and_corrections import Origin
from node.tasks.service import Tasks
from node.tasks.state.output_reader import Frame
from node.tasks.state.task import Task

TASK_TOOL = "Task"
_ENDS = ("done", "failed", "timed_out")
_CODE = re.compile(r"[a-z_]{1,32}")
_HISTORY = Origin("task", "", "")

_log = logging.getLogger(__name__)


def observations_of(task: Task, output: str) -> list[Sighting]:
    """Return what an ended task shows; the first sighting only marks it as seen."""
    name, at_ms, failed = _name(task), task.ended_ms or task.created_ms, task.state != "done"
    found = [Sighting(name, at_ms, "", "", "")]
    if task.spec.agent is None:
        words, tracker = [word[:TEXT_CHARS_MAX].decode(errors="replace") for word in task.spec.argv], Tracker()
        line = words[2] if len(words) == 3 and words[0].endswith("sh") and words[1] == "-c" else shlex.join(words)
        tracker.ran(name, at_ms, failed, line[:TEXT_CHARS_MAX], output, "")
        return found + tracker.sightings
    agent, reason = task.spec.agent.agent, task.reason if _CODE.fullmatch(task.reason) else task.state
    mark = checksum(f"{TASK_TOOL} {agent}")
    shown = (
        (FAILURE, TASK_TOOL, f"{agent}:{reason}", f"Tasks delegated to {agent} failed: {reason}.")
        if failed
        else ("", "", "", "")
    )
    return [*found, Sighting(f"{name} end", at_ms, *shown, (), mark, mark)]


def _name(task: Task) -> str:
    return f"{task.text_id} {task.key.attempt}"


@dataclass
class TaskEnds:
    """Follows the journal for tasks that end."""

    observer: Observer
    curator: Curator
    tasks: Tasks
    journal: Journal

    async def run(self, since_ms: int) -> None:
        """Learn from the stored tasks, the first time from all, then from those that end after a time,
        until cancelled.
        """
        while True:
            try:
                first = not self.observer.has(_HISTORY.source(""))
                for task in reversed(self.tasks.listed(all_=first)):
                    await self._learn(task)
                if first:
                    await self.observer.add(_HISTORY.stored([Sighting("", since_ms, "", "", "")]))
                await self.journal.read(since_ms, self._take, follow=True)
            except MeshError as error:
                _log.error("the ends of tasks could not be learned: %s", error.message)
                await trio.sleep(RETRY_S)

    def repository_of(self, name: str) -> str:
        """Return the identity of a task's repository; empty if the task was removed."""
        try:
            return identity_of_task(self.tasks.task(name).spec)
        except Usage:
            return ""

    async def _take(self, entries: list[Entry]) -> None:
        await trio.lowlevel.checkpoint()
        for entry in entries:
            if entry.event.removeprefix("task.") in _ENDS and entry.fields.get("side") == "requested":
                with suppress(Usage):  # The task was removed.
                    await self._learn(self.tasks.task(str(entry.fields.get("task"))))

    async def _learn(self, task: Task) -> None:
        origin = Origin("task", task.text_id, task.spec.project)
        source = origin.source(_name(task))
        if task.key.side != "requested" or task.state not in _ENDS or not origin.project or self.observer.has(source):
            return
        if agent := task.spec.agent:
            head = (source, ACCURACY, origin.project, task.ended_ms or task.created_ms, TASK_TOOL, agent.agent)
            await self.curator.count(
                [
                    Finding(
                        *head,
                        positive=task.state == "done",
                        agent=agent.agent,
                        session=task.text_id,
                        repository=identity_of_task(task.spec),
                    )
                ]
            )
        elif task.spec.step is not None:
            return
        output = "" if agent else await self._last_output(task)
        await self.observer.add(await trio.to_thread.run_sync(lambda: origin.stored(observations_of(task, output))))

    async def _last_output(self, task: Task) -> str:
        """Read the last whole lines of a task's output, one stream after the other."""
        start = max(0, task.output_bytes - 2 * OUTPUT_CHARS_MAX)
        streams: dict[int, bytes] = {}
        with suppress(OSError, MeshError):
            async for piece in self.tasks.follow(task.key, start, wait=False):
                if isinstance(piece, Frame):
                    streams[piece.stream] = streams.get(piece.stream, b"") + piece.data
        return b"\n".join(data.partition(b"\n")[2] if start else data for _, data in sorted(streams.items())).decode(
            errors="replace"
        )
