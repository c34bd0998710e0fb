"""A person's orders."""

import msgspec
import pytest

from mesh.base.errors import Refused, Usage
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.state.events import Order
from tests.sim.jobs import PROFILE, Reply, World, stage_of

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


def costly(budget_usd):
    return Plan(budget_usd=budget_usd, steps=(StepPlan("a", "Write a.", budget_usd=2),))


def test_the_retry_of_a_cancelled_step_adds_no_money_unasked():
    world = World(costly(1)).run().order("cancel").run().order("retry").run()
    assert (world.job.budget_usd, world.of("write")) == (1, [])
    assert "adds $1.00" in world.item


@pytest.mark.parametrize("budget_usd", [5, None])
def test_a_changed_budget_frees_the_step_that_lacked_money(budget_usd):
    world = World(costly(1)).run().order("change", plan=costly(budget_usd)).run()
    assert (world.job.state, world.job.budget_usd) == ("ready", budget_usd)


def test_a_changed_file_without_a_budget_keeps_that_of_the_command_line():
    assert World(costly(9), budget_usd=3).order("change", plan=costly(None)).job.budget_usd == 3


def test_a_job_that_was_cancelled_in_its_full_check_can_be_taken_up_again():
    plan = Plan(goal="a", steps=(StepPlan("a", "Write a.", owns=("a.py",), test="check"),))
    world = World(plan, profile=msgspec.structs.replace(PROFILE, affected="pick"))
    world.run(until=lambda: world.open("full")).order("cancel").run()
    assert (world.job.state, world.states) == ("cancelled", {"a": "done"})
    assert world.order("retry").run().job.state == "ready"


def test_words_for_a_lead_that_has_no_money_are_given_up_once():
    world = World(
        Plan(goal="a", steps=(StepPlan("a", "Write a.", owns=("a.py",), test="check", budget_usd=1),)), budget_usd=1
    )
    world.agents["a"] = lambda call: Reply(cost_usd=2)
    world.run().order("say", text="Go on.")
    assert "budget" in world.json()["reply"]


def two(*owns: str) -> World:
    """Make a job whose step ``b`` is merged while ``a`` still has its first turn."""
    world = World(Plan(steps=(StepPlan("a", "Write a."), StepPlan("b", "Write b."))))
    world.agents["a"] = lambda call: Reply(files=dict.fromkeys(owns, f"a{call.number}"))
    return world.run(but=lambda action: action.id.startswith("job/a/"))


def test_a_paused_step_keeps_its_result_back_until_it_is_resumed():
    world = two("a.txt").order("pause", "a").run()
    assert (world.job.state, "a.txt" in world.tree, world.of("inspect", "a")) == ("held", False, [])
    assert (world.order("resume").run().job.state, world.tree["a.txt"]) == ("ready", "a0")


def test_finish_drops_a_step_that_stops_and_the_job_is_ready():
    world = two("a.txt").order("finish")
    world.agents["a"] = lambda call: Reply(letters={"done.json": {"blocked": "question", "text": "why?"}})
    assert (world.run().job.state, world.states, world.asks) == ("ready", {"a": "cancelled", "b": "done"}, [])


def test_a_paused_step_that_is_skipped_says_why():
    world = (
        World(Plan(steps=(StepPlan("a", "Write a."), StepPlan("b", "Write b.", after=("a",)))))
        .order("pause", "b")
        .order("cancel", "a")
    )
    assert (world.states["b"], world.job.steps["b"].reason) == ("skipped", "a is not done")


def test_stopped_steps_are_retried_overridden_cancelled_and_edited():
    steps = tuple(StepPlan(name, "Write no.", verify=(Verifier("run", "check"),), max_retries=0) for name in "abcd")
    world = World(Plan(steps=steps))
    world.agents["/write"] = lambda call: Reply(files={"*": "yes" if "Write yes." in call.prompt else "no"})
    world.commands["check"] = lambda call: call.tree.get(f"{call.action.step}.txt", "yes") == "yes"
    assert set(world.run().states.values()) == {"needs_human"}

    world.order("retry", "a", text="Write yes.").order("override", "b").run()
    world.order("change", plan=Plan(steps=(*steps[:3], msgspec.structs.replace(steps[3], prompt="Write yes.")))).run()
    world.order("cancel", "c").run()

    assert world.states == {"a": "done", "b": "done", "c": "cancelled", "d": "done"}
    assert [world.tree.get(f"{name}.txt") for name in "abcd"] == ["yes", "no", None, "yes"]


def test_a_step_whose_task_cannot_start_waits_for_a_person_and_goes_on_after_a_retry():
    world = World(PLAN)
    world.broken = lambda action: "the repository is away" * (stage_of(action) == "write")
    assert "It could not start: the repository is away" in world.run().item
    assert len(world.of("write")) == 1
    world.broken = lambda action: ""
    assert world.order("retry", "a").run().job.state == "ready"
