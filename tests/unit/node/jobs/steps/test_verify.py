"""The inspection of a result before its checks."""

from node.jobs.plan.plan import Plan, StepPlan, Verifier
from tests.sim.jobs import Reply, World, prompt_of, stage_of

PLAN = Plan(steps=(StepPlan("a", "Write a.", owns=("src",), verify=(Verifier("run", "pytest"),)),))


def test_all_files_outside_of_owns_are_named_to_the_writer():
    world = World(PLAN)
    world.agents["a"] = lambda call: Reply(files={f"stray{number}": "x" for number in range(9)})
    assert "stray8" in prompt_of(world.run().of("write")[1])
    assert world.of("run") == []


def test_a_result_that_cannot_be_inspected_is_neither_run_nor_merged_even_on_a_persons_word():
    world = World(PLAN)
    world.broken = lambda action: "bad object" * (stage_of(action) == "inspect")
    assert "bad object" in world.run().answer("accept").run().item
    assert world.of("run") == world.of("merge") == []
