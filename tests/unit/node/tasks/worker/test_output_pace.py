"""Steady output is passed on in batches; single lines and replies to input are passed on at once."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import trio

from node.base.messages.tasks import KIND_INPUT, KIND_RUN
from node.tasks.worker.runner import TaskRunner

SECONDS = 5


async def wake_times_s(kind: int, line_period_s: float) -> list[float]:
    """Return the times at which the followers of a command are woken, which prints at a fixed period."""
    times_s: list[float] = []
    began_s = trio.current_time()

    async def wait_notification() -> bytes | None:
        await trio.sleep(line_period_s)
        return b"+" if trio.current_time() - began_s < SECONDS else None

    context = SimpleNamespace(
        store=SimpleNamespace(require=lambda key: SimpleNamespace(spec=SimpleNamespace(kind=kind))),
        signals=SimpleNamespace(wake_output=lambda key: times_s.append(trio.current_time())),
    )
    runner: Any = SimpleNamespace(_context=context, _prompts=SimpleNamespace(is_waiting=lambda key: False))
    executor: Any = SimpleNamespace(wait_notification=wait_notification)
    key: Any = "task"
    async with trio.open_nursery() as nursery:
        await TaskRunner._listen(runner, key, executor, nursery)
    return times_s


async def test_a_thousand_lines_a_second_make_a_few_dozen_messages(autojump_clock):
    assert 20 * SECONDS < len(await wake_times_s(KIND_RUN, 0.001)) < 40 * SECONDS


async def test_single_lines_and_replies_to_input_are_not_held_back(autojump_clock):
    *_, before_last_s, last_s = await wake_times_s(KIND_RUN, 0.2)
    assert last_s - before_last_s < 0.205
    assert len(await wake_times_s(KIND_INPUT, 0.001)) > 300 * SECONDS
