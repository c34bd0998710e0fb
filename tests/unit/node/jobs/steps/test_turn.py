"""The bookkeeping of actions within one event."""

from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.state.actions import Ask, Cancel
from node.jobs.steps.turn import Turn, awaited
from tests.sim.jobs import World


def test_an_action_that_is_cancelled_in_its_own_turn_is_never_sent_and_a_task_is_cancelled_once():
    world = World(Plan(steps=(StepPlan("a", "Write a."),)))
    turn, (task,) = Turn(world.job, 0), world.outbox
    turn.emit(Ask(id=turn.new_id("a", "ask"), kind="problem", step="a", title="", text=""))
    turn.cancel_all("a")
    turn.cancel(task)
    assert [(type(one), one.action) for one in turn.actions] == [(Cancel, task)]
    assert (list(world.job.pending), awaited(world.job, "a")) == ([task], [])
