"""An override waives one check."""

from __future__ import annotations

from node.jobs.plan.plan import Plan, StepPlan, Verifier
from tests.sim.jobs import Reply, World, verdict

BUG = {"weight": "important", "about": "code", "file": "a.py", "line": 1, "text": "off by one"}


def planned(*verify: Verifier) -> World:
    step = StepPlan("a", "write a", owns=("a.py",), test="check", verify=verify, max_retries=0)
    return World(Plan(goal="a goal", steps=(step,)))


def test_the_review_runs_after_an_overridden_check_and_can_still_stop_the_step():
    world = planned()
    world.commands["check.sh"] = lambda call: "a.py" not in call.tree
    world.agents["reviewer"] = lambda call: verdict(BUG)
    assert not world.run().of("review")

    world.order("override").run()
    assert (len(world.of("review")), world.states, "a.py" in world.tree) == (1, {"a": "needs_human"}, False)

    world.order("override").run()
    assert (len(world.of("review")), world.job.state) == (1, "ready")
    assert "  a: sh check.sh, review" in world.json()["cautions"]


def test_one_verifier_is_waived_and_a_paid_one_that_has_passed_is_not_asked_again():
    world = planned(Verifier("run", "first"), Verifier("run", "second"), Verifier("agent", "is it right?"))
    world.commands["first"] = world.commands["second"] = lambda call: False
    world.agents["a/review"] = lambda call: verdict(BUG)

    world.run().order("override").run()
    assert "`second` failed" in world.item

    world.order("override").run().order("override").run()
    assert (len(world.of("agent")), world.job.state) == (1, "ready")


def test_a_failure_of_the_writer_waives_no_verifying_agent():
    world = planned(Verifier("agent", "is it right?"))
    world.agents["a"] = lambda call: Reply(files={"a.py": "a"}, outcome="failed")

    world.run().order("override").run()
    assert (len(world.of("agent")), len(world.of("review")), world.job.state) == (1, 1, "ready")


def test_a_review_that_could_not_run_is_a_caution():
    world = planned()
    world.agents["reviewer"] = lambda call: Reply(outcome="refused")

    world.run().order("override").run()
    assert world.job.state == "ready"
    assert "  a: did not run: review" in world.json()["cautions"]
