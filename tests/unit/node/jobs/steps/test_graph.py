"""Changes of a job's graph."""

from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.events import Tick
from node.jobs.steps import graph
from node.jobs.steps.turn import Turn
from tests.sim.jobs import World


def test_steps_that_a_replacement_makes_wait_for_each_other_fail_the_job_instead_of_hanging():
    first, last = StepPlan("a", "Write a."), StepPlan("c", "Write c.", after=("a",))
    world = World(Plan(steps=(first, last)))
    graph.set_plan(
        Turn(world.job, world.now), Plan(steps=(StepPlan("b", "Write b.", replaces="a", after=("c",)), last))
    )
    world.send(Tick())
    assert (world.job.state, world.job.reason) == ("failed", "these steps wait for steps that cannot come: c, b")
