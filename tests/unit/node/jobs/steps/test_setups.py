"""The cached setups that a job's tasks may use."""

from tests.sim.jobs import stage_of, step_of
from tests.unit.node.jobs.steps.test_planned_steps import step, world_of


def test_the_setup_of_a_steps_work_reaches_other_steps_only_after_its_review_and_merge():
    world = world_of(step("a", owns=("requirements.txt",)), step("b"), step("c", after=("a",)))
    world.run(but=lambda action: (step_of(action), stage_of(action)) == ("a", "review"))
    work = world.job.steps["a"].commit
    assert world.states["b"] == "done"
    assert {one.action.step for one in world.calls if work in one.action.setups_of} == {"a"}
    assert work in world.run().of("write", "c")[0].setups_of
