"""The parts of ``run --parts`` as one row of a list.

A part's id names its run. So the worker knows the run too, without a field that an older version would drop.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Hashable, Sequence

from mesh.base.crypto import Entropy
from mesh.base.names import NodeId, TaskId
from node.base import replies
from node.base.operations.task_command import read_shard
from node.tasks.state.task import REQUESTED, Key, Task

RUN_BYTES = 4
_MARK = b"part"
_OWN_BYTES = 16 - RUN_BYTES - len(_MARK)


def part_id(entropy: Entropy, run: bytes) -> TaskId:
    """Make the id of a task that is a part of a run."""
    return TaskId(entropy(_OWN_BYTES) + run + _MARK)


def run_of(task: Task) -> bytes:
    """Return the run of a part that this machine has requested; empty for any other task, and for a part's retry."""
    key = task.key
    if key.side != REQUESTED or key.attempt > 1 or not key.task.endswith(_MARK):
        return b""
    return key.task[_OWN_BYTES : -len(_MARK)]


def fold_parts(tasks: Sequence[Task], name_of: Callable[[NodeId], str]) -> tuple[list[Task], dict[Key, replies.Task]]:
    """Replace the parts of each run by the one that matters most, with a summary of all.

    Args:
        tasks: Tasks, the newest first.
        name_of: Returns the name of a machine.

    Returns:
        The task of each row, and the further JSON of those that stand for a run. That is an unfinished part, else a
        red one, else the newest.
    """
    rows: dict[Hashable, dict[int, Task]] = {}
    counts: dict[Hashable, int] = {}
    for task in tasks:
        shard = read_shard([os.fsdecode(word) for word in task.spec.argv]) if task.key.task.endswith(_MARK) else None
        if shard is None:
            rows[task.key] = {0: task}
            continue
        index, count, command = shard
        # With the command in it, another person's machine cannot hide one command behind another.
        run = (task.key.side, task.key.requester, task.key.task[_OWN_BYTES:], count, tuple(command))
        counts[run] = count
        parts = rows.setdefault(run, {})
        if index not in parts or (parts[index].final and not task.final):
            parts[index] = task
    folded = []
    summaries: dict[Key, replies.Task] = {}
    for row, parts in rows.items():
        folded.append(min(parts.values(), key=_rank))
        if row in counts:
            summaries[folded[-1].key] = {"parts": _summary(list(parts.values()), counts[row], name_of)}
    return folded, summaries


def _rank(task: Task) -> tuple[bool, bool, bool]:
    return task.final, task.state == "done", task.state == "cancelled"


def _summary(parts: Sequence[Task], count: int, name_of: Callable[[NodeId], str]) -> replies.Parts:
    return {
        "count": count,
        "done": sum(task.state == "done" for task in parts),
        "failed": sum(task.final and task.state not in ("done", "cancelled") for task in parts),
        "machines": sorted({task.spec.cluster or name_of(task.worker) for task in parts}),
    }
