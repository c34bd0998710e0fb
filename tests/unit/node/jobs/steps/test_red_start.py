"""A check that fails before the job costs no attempt, and a person is asked once."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.jobs.plan.profile import Profile
from node.jobs.state.events import Conditions
from node.jobs.state.job import Settings
from tests.sim.jobs import Reply, World, prompt_of, stage_of
from tests.unit.node.jobs.lead.worlds import HEAD, TWO, in_turn, plan, task

OLD = "FAILED test_old.py::test_old - assert 0\n1 failed in 0.01s\n"
LISTED = "\nhivemesh: the only command that failed is 1: pytest\n"


def red(text: str = TWO, check: str = "pytest", **settings) -> World:
    """Make a job whose check fails until the file ``fix-start.txt`` exists."""

    def ran(call):
        if "fix-start.txt" in call.tree:
            return True
        return Reply(outcome="failed", signature="old", tail=OLD + LISTED * ("$failed" in call.action.command))

    world = World(
        None, text="limit the login", profile=Profile(check=check), approves=False, settings=Settings(**settings)
    )
    world.agents["/plan"] = lambda call: plan(text)
    world.commands[check] = ran
    return world


def test_the_plan_asks_and_then_every_step_is_written_once_and_reviewed():
    world = red().run()
    assert world.asks[0].options[:3] == ("approve", "tolerate", "fix")
    assert "test_old.py::test_old" in world.item

    world.answer("tolerate").run()
    assert (world.job.state, len(world.of("write")), len(world.of("review"))) == ("ready", 2, 2)
    assert world.json()["cautions"] == ["Tolerated, because they failed before the job:", "  test_old.py::test_old"]


def test_a_fix_step_runs_before_the_others():
    world = red().run().answer("fix").run()
    assert [one.step for one in world.of("write")] == ["fix-start", "a", "b"]
    assert (world.job.state, world.json()["cautions"], world.json()["failed_before"]) == ("ready", [], [])


@pytest.mark.parametrize("answer", ["tolerate", "fix"])
@pytest.mark.parametrize("yes", [True, False])
def test_an_approval_alone_tolerates_nothing_and_one_item_follows_the_first_attempts(answer, yes):
    world = red(yes=yes).run()
    if not yes:
        world.order("approve").run()
    assert [one.options for one in world.asks] == [("fix", "tolerate", "cancel")]
    assert (world.json()["needs_person"], world.job.landings) == (True, [])

    world.answer("other words").run().answer(answer).run()
    assert world.job.state == "ready"
    assert [len(world.of(stage, name)) for stage in ("write", "review") for name in "ab"] == [1, 1, 1, 1]


def test_failures_without_a_complete_list_cannot_be_tolerated():
    world = red(check="make test").run()
    with pytest.raises(Refused):
        world.order("approve", red_start="tolerate")
    assert world.answer("approve").run().asks[0].options == ("fix", "cancel")
    assert (world.answer("cancel").run().job.state, len(world.of("write"))) == ("cancelled", 2)


def test_a_step_that_is_to_fix_them_keeps_its_attempts_and_the_others_wait_for_it():
    world = red(HEAD + task("a") + task("f", "fix-start.txt", "f.py", more="fixes_tests = true"))
    world.agents["f"] = in_turn(Reply(files={"f.py": "no"}), Reply(files={"fix-start.txt": "yes"}))
    assert "tolerate" not in world.run().asks[0].options

    world.answer("approve").run()
    assert (world.job.state, [one.step for one in world.of("write")]) == ("ready", ["f", "f", "a"])


def test_a_goal_that_asks_for_the_fix_keeps_its_attempts():
    world = World(None, text="Fix the failing test", profile=Profile(check="pytest"), settings=Settings(design="off"))
    world.commands["pytest"] = lambda call: Reply(outcome="failed", signature="old")
    assert len(world.run().of("write")) == 3


def test_tolerated_failures_prove_no_new_test():
    world = red(HEAD + task("a", "a.py", "tests/test_a.py", more='test = "tdd"') + task("b")).run()
    world.answer("tolerate").run()
    assert "No test fails without the code of these steps:" in world.json()["cautions"]


def test_another_check_ends_the_tolerance():
    world = red().run().answer("tolerate")
    world.commands = {"other": lambda call: Reply(outcome="failed", signature="x", tail=OLD + LISTED)}
    world.send(Conditions(machines=3, profile=Profile(check="pytest other")))
    assert (world.run().asks[0].options[1], world.job.landings) == ("tolerate", [])


def test_a_plan_waits_two_minutes_for_a_slow_check_and_a_later_planner_is_told():
    world = red()
    world.run(but=lambda action: stage_of(action) == "base")
    assert (world.now > 1120, world.asks[0].options) == (True, ("approve", "changes", "reject"))

    world.run().answer("plan it again").run()
    assert "test_old.py::test_old" in prompt_of(world.of("plan")[1])


def test_the_reviewer_and_the_person_get_the_planners_line_of_risk():
    world = red(HEAD + task("a", more='risk = "the clock may go back"') + task("b")).run()
    assert "risk: the clock may go back" in world.item

    world.answer("tolerate").run()
    assert "> the clock may go back" in prompt_of(world.of("review", "a")[0])
