"""Input past a bound is refused, and not cut."""

from __future__ import annotations

import pytest

from mesh.base.errors import PeerFault, Usage
from node.base.operations.call import Call
from node.jobs.delivery.replies import REPLY_BYTES_MAX, Complaint, parse_reply_untrusted
from node.jobs.handlers import PLAN_BYTES_MAX
from node.jobs.plan.checks import STEPS_MAX, check_graph
from node.jobs.plan.plan import Plan, StepPlan


def test_a_plan_has_a_bounded_number_of_steps():
    steps = tuple(StepPlan(f"s{at}", run="make") for at in range(STEPS_MAX + 1))
    assert "at most" in check_graph(Plan(steps))[0]


async def test_a_plan_that_comes_as_data_has_a_bounded_size(home):
    async def data():
        return pieces.pop()

    call, pieces = Call("job.start", {"plan": "data"}), [b"", b"{}", b" " * PLAN_BYTES_MAX]
    call.data = data
    with pytest.raises(Usage, match="larger than"):
        await home.handlers.take_data(call)


def test_the_reply_of_a_forge_has_a_bounded_size():
    with pytest.raises(PeerFault, match="too large"):
        parse_reply_untrusted(b"{}" + b" " * REPLY_BYTES_MAX, Complaint)
