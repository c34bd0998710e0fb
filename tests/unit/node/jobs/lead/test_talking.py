"""Words for a working step, and questions to a finished job."""

from __future__ import annotations

import pytest

from mesh.base.errors import Refused
from node.jobs import engine
from node.jobs.state.events import Conditions
from tests.sim.jobs import Reply, prompt_of, stage_of
from tests.unit.node.jobs.lead.worlds import decide, goal, in_turn, task
from tests.unit.node.jobs.steps.test_red_start import red

WORDS = "do not write c.txt"


@pytest.mark.parametrize(("heard", "turns"), [(len(WORDS), 1), (0, 2)])
def test_words_take_another_turn_only_if_the_agent_has_not_had_them(heard, turns):
    world = goal(approves=True).run(but=lambda action: stage_of(action) == "write")
    world.agents["a"] = lambda call: Reply(files={"a.py": "a"}, heard=heard)
    world.order("say", "a", text=WORDS)
    assert [engine.directions_for(world.job, one) for one in world.open("write")] == [WORDS, ""]

    assert len(world.run().of("write", "a")) == turns
    assert [WORDS in prompt_of(one) for name in "ab" for one in world.of("review", name)] == [True, False]


def test_words_reach_a_fresh_attempt():
    world = goal(approves=True).run(but=lambda action: stage_of(action) == "write")
    world.agents["a"] = in_turn(Reply(outcome="stalled", heard=len(WORDS)), Reply(files={"a.py": "a"}))
    second = world.order("say", "a", text=WORDS).run().of("write", "a")[1]
    assert (second.continues, prompt_of(second).count(WORDS)) == ("", 1)


def test_a_working_planner_is_told_of_a_red_start():
    world = red().run(but=lambda action: stage_of(action) == "plan")
    assert "test_old.py::test_old" in engine.directions_for(world.job, world.open("plan")[0])


def test_a_question_to_a_finished_job_changes_nothing_and_stays_within_the_budget():
    world = goal(approves=True, budget_usd=10).run()
    line = world.line
    world.agents["/answer"] = lambda call: decide(change=task("c"), message="Because.", cost_usd=call.action.budget_usd)
    with pytest.raises(Refused):
        world.order("say", text="why?")

    assert world.order("ask", text="why?").json()["answering"]
    shown = world.run().json()
    assert (shown["answering"], shown["reply"], shown["state"]) == (False, "Because.", "ready")
    assert (world.line, list(world.states), world.of("answer")[0].read_only) == (line, ["a", "b"], True)
    with pytest.raises(Refused, match="budget is used up"):
        world.order("ask", text="and why?")


def test_no_question_starts_an_agent_under_a_hold():
    world = goal(approves=True).run()
    world.send(Conditions(held="new work is on hold"))
    with pytest.raises(Refused, match="on hold"):
        world.order("ask", text="why?")
