"""Finds the results that a work tree already has, however they got there, so that they leave the inbox."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.tasks.apply.apply import Results
from node.tasks.apply.work_tree import FileStamp, WorkTree
from node.tasks.state.task import Key, Task

LOOK_S = 1.0
"""Time after which one look begins no further result; the next look goes on."""
PATHS_MAX = 100
"""Files of a result that are watched."""
RESULTS_MAX = 2_000
"""Results whose files are remembered."""


@dataclass(slots=True)
class _Watched:
    files: Sequence[dict[str, object]]
    tried: list[FileStamp | None] | None = None


class PresentResults:
    """A merge needs a snapshot, so a result is tried only when all its files were written here since it was sent, and
    again when one of them changes.
    """

    def __init__(self, results: Results) -> None:
        self._results = results
        self._watched: dict[tuple[Key, ...], _Watched] = {}

    async def look(self, tasks: Iterable[Task]) -> None:
        """Mark those of some tasks as taken whose ``apply`` would change nothing."""
        if len(self._watched) > RESULTS_MAX:
            self._watched.clear()
        deadline = trio.current_time() + LOOK_S
        for task in filter(self._results.waits, tasks):
            # A list never waits for an ``apply``.
            if self._results.lock.locked() or trio.current_time() > deadline:
                return
            async with self._results.lock:
                with suppress(MeshError, OSError):
                    await self._look_at(task)

    async def _look_at(self, task: Task) -> None:
        results = self._results
        chain = results.chain_of(task)
        key = tuple(one.key for one in chain.tasks)
        if key not in self._watched:
            self._watched[key] = _Watched([])  # It stays so if git fails.
            self._watched[key] = _Watched((await results.changes(await results.join(task)))[:PATHS_MAX])
        watched = self._watched[key]
        with WorkTree(Path(os.fsdecode(task.origin))) as tree:
            stamps = [tree.stamp(os.fsencode(str(file["path"]))) for file in watched.files]
        sent_ns = chain.tasks[0].created_ms * 1_000_000
        is_written = all(
            stamp.changed_ns >= sent_ns if stamp else not file["insertions"]
            for file, stamp in zip(watched.files, stamps, strict=True)
        )
        if not is_written or stamps == watched.tried:
            return
        watched.tried = stamps
        job = await results.plan(task, None, undo=False)
        if not (job.plan.changes or job.plan.conflicts or job.plan.marked or job.plan.not_deleted):
            await results.mark_taken(job.chain)
