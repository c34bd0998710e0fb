"""A person's orders."""

import msgspec
import pytest

from mesh.base.errors import Refused, Usage
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.events import Order
from tests.sim.jobs import World

PLAN = Plan(steps=(StepPlan("a", "Write a."),))


@pytest.mark.parametrize(
    ("order", "error"),
    [
        (Order(verb="accept"), Refused),
        (Order(verb="approve"), Refused),
        (Order(verb="resume"), Refused),
        (Order(verb="retry", step="a"), Refused),
        (Order(verb="override", step="a"), Refused),
        (Order(verb="say", text="x"), Refused),
        (Order(verb="say", step="a", text=" "), Usage),
        (Order(verb="cancel", step="nobody"), Usage),
        (Order(verb="discard", step="a"), Usage),
        (Order(verb="change", plan=Plan(steps=(StepPlan("x", "Write x.", after=("y",)),))), Usage),
    ],
)
def test_a_wrong_order_changes_nothing(order, error):
    world = World(PLAN)
    before = msgspec.json.encode(world.job)
    with pytest.raises(error):
        world.send(order)
    assert msgspec.json.encode(world.job) == before


def test_accept_and_discard_close_a_job():
    assert World(PLAN).run().order("accept").job.state == "accepted"
    world = World(PLAN).order("discard", text="wrong way").order("discard")
    assert (world.job.state, world.job.reason) == ("discarded", "wrong way")
    assert all(one["refused"] for one in world.json()["actions"] if one["do"] != "cancel")
