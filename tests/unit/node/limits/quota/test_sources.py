"""Tests of the sources of readings; the real agents are in ``tests/process/limits/test_quota.py``."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from node.limits.quota.sources import TaskMeter


async def test_nothing_is_read_from_the_task_of_another_person():
    context: Any = SimpleNamespace(is_mine=lambda node: False)
    task: Any = SimpleNamespace(
        spec=SimpleNamespace(agent=SimpleNamespace(agent="claude")), key=SimpleNamespace(requester=b"ben")
    )
    untouched: Any = object()
    meter = TaskMeter(context, untouched)
    await meter.follow(task)
    assert await meter.finish(task, untouched) is untouched
