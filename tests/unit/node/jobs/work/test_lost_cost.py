"""The cost of a lost task, once its machine is back."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from mesh.base.errors import Unreachable
from node.jobs.work.work import FINAL, REQUESTED, STATES, Work


def report(*, is_over: bool, cost_micro: int | None) -> SimpleNamespace:
    state = next(number for number in range(len(STATES)) if (STATES[number] in FINAL) == is_over)
    return SimpleNamespace(state=state, agent=cost_micro and SimpleNamespace(cost_micro=cost_micro))


@pytest.mark.parametrize(("cost_micro", "cost_usd"), [(250_000, 0.25), (None, None)])
async def test_only_the_cost_at_the_end_of_a_lost_task_counts(autojump_clock, cost_micro, cost_usd):
    async def send_cancel(task: object) -> SimpleNamespace:
        if (reply := replies.pop(0)) is None:
            raise Unreachable("it is away")
        return reply

    replies = [None, report(is_over=False, cost_micro=1), report(is_over=True, cost_micro=cost_micro)]
    work, task = Work.__new__(Work), SimpleNamespace(key=SimpleNamespace(side=REQUESTED))
    work._context = SimpleNamespace(store=SimpleNamespace(find=lambda id_: [task] * (id_ == "lost")))
    work._shared = SimpleNamespace(tasks=SimpleNamespace(tracker=SimpleNamespace(send_cancel=send_cancel)))
    assert (await work.wait_cost("unknown"), len(replies)) == (None, 3)
    assert (await work.wait_cost("lost"), replies) == (cost_usd, [])
