"""What does not count as a pass, and what a step's work or a person's yes does not extend to."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.jobs import engine
from node.jobs.plan.agent_reports import parse_pass_untrusted
from node.jobs.plan.failure_list import FailureList
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.state.events import Ended, Order
from node.jobs.state.job import RedStart
from node.jobs.state.update import Update
from node.jobs.steps import red_start, setups
from tests.sim.jobs import Reply, World
from tests.unit.node.jobs.lead.test_gates import designed


def world_of(*steps: StepPlan) -> World:
    return World(Plan(steps))


def test_a_pass_does_not_count_beside_a_fail_or_from_a_verifier_that_was_cut_short():
    assert not parse_pass_untrusted("PASS: the first part\nFAIL: the second")[0]
    world = world_of(StepPlan("a", "Do it.", verify=(Verifier("agent", "Is it right?"),), max_retries=0))
    world.agents["a/agent"] = lambda call: Reply(outcome="timed_out", message="PASS", letters={})
    assert world.run().states == {"a": "needs_human"}


def test_only_the_failures_that_a_person_has_tolerated_pass():
    def run_with(*names: str) -> Ended:
        return Ended(id="", outcome="failed", failures=FailureList("1: pytest", names))

    job = world_of(StepPlan("a", "Do it.")).job
    job.red_start = RedStart(("old",), "", "", run_with("old").failures)
    assert not red_start.tolerates(job, None, run_with("old"))
    job.red_start.is_tolerated = True
    assert [red_start.tolerates(job, None, one) for one in (run_with("old"), run_with("old", "new"))] == [True, False]


def test_a_waiver_holds_only_for_the_attempt_that_the_person_saw():
    world = world_of(StepPlan("a", "Do it.", protect=("a.txt",), verify=(Verifier("run", "verify"),), max_retries=0))
    world.commands["verify"] = lambda call: call.number > 1
    world.run().answer("accept").run().answer("retry").run()
    assert (world.states["a"], world.job.steps["a"].failure.kind) == ("needs_human", "protected")


def test_the_late_result_of_a_cancelled_step_is_not_merged():
    world = world_of(StepPlan("a", "Do it."), StepPlan("b", "Do it."))
    task = world.of("write", "a")[0]
    world.order("cancel", "a").send(Ended(id=task.id, outcome="ok", commit=world.commit({"late": ""}, world.line)))
    assert (world.run().states, "late" in world.tree) == ({"a": "cancelled", "b": "done"}, False)


def test_a_job_is_accepted_only_at_its_end_and_updated_only_from_its_last_commit():
    world = world_of(StepPlan("a", "Do it."), StepPlan("b", "Do it.", after=("a",)))
    world.run(until=lambda: world.job.landings)
    with pytest.raises(Refused, match="has not ended"):
        world.order("accept")
    with pytest.raises(Refused, match="the job is running"):
        engine.check_order(world.job, Order(verb="update", update=Update(*[world.line] * 5)))
    earlier = world.line
    with pytest.raises(Refused, match="has changed meanwhile"):
        world.run().order("update", update=Update(*[earlier] * 5))


def test_the_setup_of_work_that_nobody_has_reviewed_serves_no_other_step():
    job = world_of(StepPlan("a", "Do it.")).run().job
    assert (len(job.landings), setups.usable_by(job, None)) == (1, ())


def test_the_committed_plan_has_no_variables_of_its_profile():
    world = designed(approves=True, docs_dir="docs")
    world.broken = lambda action: "no room" * ("/documents/" in action.id)
    world.run().job.plan.profile["env"] = {"MODE": "PRIVATE"}
    world.broken = lambda action: ""
    tree = world.answer("retry").run().tree
    assert ["PRIVATE" in text for path, text in tree.items() if path.endswith("-plan.toml")] == [False]


def test_the_cost_of_a_task_from_outside_counts_once():
    job = world_of(StepPlan("a", "Do it.")).job
    for _ in range(2):
        engine.charge(job, Ended(id="lessons", outcome="ok", cost_usd=0.5))
    assert job.cost_usd == 0.5
