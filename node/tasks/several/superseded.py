"""Deletes the runs of ``run --watch`` that later ones have replaced, here and on the owner's workers."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError
from node.base.operations.call import Call
from node.tasks.gc import delete_early, has_only_copy
from node.tasks.requester.tracker import CANCEL_WAIT_S
from node.tasks.service import Tasks
from node.tasks.state.ref_store import open_store
from node.tasks.state.result import REFS
from node.tasks.state.task import Key, Task

SUPERSEDED_REF = f"{REFS}superseded"
"""Its reflog has the changes of deleted runs, until git lets them expire."""


class SupersededRuns:
    """The earlier runs of one command. For each part, the last task that started stays.

    That task shows which files its worker has, so that nobody is asked about them again.
    """

    def __init__(self, tasks: Tasks, call: Call) -> None:
        self._tasks = tasks
        self._call = call
        self._kept: dict[int, Key] = {}
        self._due: list[Key] = []
        self._with_own_files: list[Key] = []
        """Earlier runs that wrote a file which no later one has written again."""

    def add(self, keys: Sequence[Key]) -> None:
        """Take the tasks of a run that is over."""
        self._due += self._with_own_files
        self._with_own_files.clear()
        for number, key in enumerate(keys):
            task = self._tasks.context.store.get(key)
            if task is None or task.started_ms is None:
                self._due.append(key)
                continue
            if number in self._kept:
                self._due.append(self._kept[number])
            self._kept[number] = key

    async def discard(self) -> None:
        """Delete the others. One that cannot be deleted now stays, like any task, for ``tasks.keep_d`` days."""
        while self._due:
            task = self._tasks.context.store.get(self._due.pop(0))
            # An applied result is needed for `apply --undo`.
            if task is None or not task.final or self._tasks.results.applied_in(task):
                continue
            try:
                if not has_only_copy(task) or await self._is_replaced(task):
                    await self._discard(task)
                elif task.result and task.result.is_kept:
                    self._with_own_files.append(task.key)
            except (MeshError, OSError) as error:
                await self._call.note(f"an earlier run was not deleted: {error}")

    async def _is_replaced(self, task: Task) -> bool:
        """Check that the last run on a task's machine has changed each file of its kept result again, as at home."""
        context = self._tasks.context
        if not (task.result and task.result.is_kept and task.result.ref):
            return False
        for key in list(self._kept.values()):
            last = context.store.get(key)
            if last and last.worker == task.worker and last.result and last.result.tip:
                return await self._changed_paths(task) <= await self._changed_paths(last)
        return False

    async def _changed_paths(self, task: Task) -> set[object]:
        results = self._tasks.results
        return {change["path"] for change in await results.changes(await results.join(task))}

    async def _discard(self, task: Task) -> None:
        context, result = self._tasks.context, task.result
        if result is not None and result.ref:
            store = await open_store(context, Path(os.fsdecode(task.origin)), context.own_git_of(task))
            if not result.is_kept:
                save = ["update-ref", "--no-deref", "--create-reflog", "-m", task.text_id, SUPERSEDED_REF, result.tip]
                await context.isolated_git.run(save, git_dir=store.git_dir)
                command = shlex.join(["git", "-C", str(store.git_dir), "reflog", SUPERSEDED_REF])
                await self._call.note(f"the files that earlier runs changed are in: {command}")
            await store.change([f"delete {result.ref} {result.tip}"])
        if task.state != "refused":
            with trio.move_on_after(CANCEL_WAIT_S), suppress(MeshError):
                await self._tasks.tracker.send_cancel(task, forget=True)
        await delete_early(context, task, is_replaced=result is not None and result.is_kept)
