"""A step that gets the job's newest work between two turns."""

from tests.unit.node.jobs.steps.test_orders import two


def test_the_conflict_of_a_refresh_goes_to_the_writer_with_the_newest_work():
    world = two("b.txt").order("refresh", "a").run()
    again = world.calls[-1]
    assert ("Resolve the merge conflicts" in again.prompt, "by b" in again.tree["b.txt"]) == (True, True)
    assert (world.job.state, world.tree["b.txt"], len(world.of("refresh")), world.job.steps["a"].attempt) == (
        "ready",
        "a1",
        1,
        1,
    )


def test_a_refresh_without_a_conflict_costs_no_turn():
    world = two("a.txt").order("refresh", "a").run()
    assert (
        world.job.state,
        world.tree["a.txt"],
        "b.txt" in world.tree,
        len(world.of("refresh")),
        len(world.calls),
    ) == ("ready", "a0", True, 1, len(two("a.txt").run().calls))
