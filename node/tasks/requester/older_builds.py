"""Finds the build output that a run inherited although it was made anew here, or in another workspace."""

from __future__ import annotations

import os
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from trio.to_thread import run_sync

from mesh.base.names import TaskId
from node.tasks.environment.languages import only_reads
from node.tasks.state.builds import last_writes
from node.tasks.state.context import TaskContext
from node.tasks.state.differences import Difference
from node.tasks.state.task import Task


@dataclass(frozen=True, slots=True)
class OlderBuild:
    """A build of a workspace of which there is a newer one, which is in the work tree if ``is_here``.

    It ``may_be_current`` if it was made from the run's files, or by the run's command, which then had nothing to do.
    """

    path: str
    is_here: bool
    may_be_current: bool


async def find_older_builds(context: TaskContext, task: Task, skipped: Collection[str]) -> list[OlderBuild]:
    """Compare the builds that an ended task did not write, but for the ``skipped`` paths."""
    if task.ignored is None or task.spec.workspace is None or task.spec.agent:
        return []
    inherited = {os.fsdecode(build.path): build for build in task.ignored.builds if build.task != task.key.task}
    paths = [path for path in inherited if path not in skipped]
    if only_reads(task.spec):
        typed = os.fsdecode(b" ".join((task.spec.folder, *task.spec.argv)))
        paths = [path for path in paths if os.path.basename(path) in typed]
    if not paths:
        return []
    fetched = list(context.builds.fetched_ns)
    top = Path(os.fsdecode(task.origin))
    here_ns = await run_sync(last_writes, top, paths, lambda at_ns: not any(at_ns in period for period in fetched))
    older = []
    for path in paths:
        build = inherited[path]
        maker = context.store.get(replace(task.key, task=TaskId(build.task), attempt=1)) if build.task else None
        if _is_same_step(maker, task):  # Its build tool had nothing to do.
            continue
        # A build is as old as its sources, and the worker's clock may differ from this one.
        made_ms = maker.created_ms if maker else build.written_ms
        here_ms = here_ns.get(path, 0) // 1_000_000
        last_ms, last = context.builds.makers.get((task.spec.workspace.name, build.path), (0, task.key))
        may_be_current = maker is not None and (
            maker.spec.tree == task.spec.tree or typed_command(maker) == typed_command(task)
        )
        if here_ms > made_ms:
            older.append(OlderBuild(path, is_here=True, may_be_current=may_be_current))
        elif last_ms > made_ms and last.task != build.task and not _is_same_step(maker, context.store.get(last)):
            older.append(OlderBuild(path, is_here=False, may_be_current=may_be_current))
    return older


async def find_missing_builds(task: Task) -> list[Difference]:
    """List the builds that an ended task inherited from earlier runs, and that the work tree lacks."""
    builds = task.ignored.builds if task.ignored else ()
    inherited = [os.fsdecode(build.path) for build in builds if build.task != task.key.task]
    top = os.fsdecode(task.origin)
    missing = await run_sync(lambda: [path for path in inherited if not os.path.lexists(f"{top}/{path}")])
    return [Difference("only_there", path, 1) for path in missing]


def _is_same_step(first: Task | None, second: Task | None) -> bool:
    """Check for one command on the same files, as on several machines or in several parts."""
    if first is None or second is None:
        return False
    return first.spec.tree == second.spec.tree and typed_command(first) == typed_command(second)


def typed_command(task: Task) -> tuple[bytes, ...]:
    """Return a task's command without the number of its part."""
    return tuple(word for word in task.spec.argv if not word.startswith(b"HIVEMESH_SHARD"))
