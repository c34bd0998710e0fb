"""A job whose model service fails, in the engine's world."""

from __future__ import annotations

from dataclasses import replace

import pytest

from node.jobs import engine
from tests.sim.jobs import Call, Reply, World, good_agent
from tests.unit.node.jobs.lead.worlds import goal

DOWN = Reply(outcome="failed", reason="API Error: 529 Overloaded", letters={}, is_outage=True)
HOUR_S = 3_600


def failing(stage: str, hours: int) -> World:
    world = goal(approves=True, budget_usd=20)
    usual = world.agents.get(f"/{stage}", good_agent)
    until = world.now + hours * HOUR_S

    def agent(call: Call) -> Reply:
        return DOWN if world.now < until else usual(call)

    world.agents[f"/{stage}"] = agent
    return world


@pytest.mark.parametrize("stage", ["plan", "write", "review"])
def test_an_hour_of_outage_costs_no_attempt_and_no_question(stage: str):
    world = failing(stage, 1)
    began = world.now
    world.run(until=lambda: world.job.outage and world.job.outage.tries == 3)
    assert DOWN.reason in world.json()["reason"]
    assert world.run().job.state == "ready"
    assert HOUR_S < world.now - began < 1.6 * HOUR_S
    assert [step.attempt for step in world.job.steps.values()] == [1, 1]
    assert (world.of("ask"), world.of("outage"), world.of("lead")) == ([], [], [])
    assert len(world.of(stage)) < 20


def test_the_files_of_a_turn_that_was_cut_short_are_kept():
    world = goal(approves=True)
    world.agents["a"] = lambda call: Reply() if call.number else replace(DOWN, files={"a.py": "half"})
    assert world.run().job.state == "ready"
    assert world.commits[world.job.line][0]["a.py"] == "half"


def test_the_question_after_three_hours_goes_when_the_service_is_back():
    world = failing("write", 5)
    began = world.now
    world.run(until=lambda: world.of("outage"))
    assert 3 * HOUR_S <= world.now - began < 3.6 * HOUR_S
    assert not engine.needs_person(world.job)
    assert (world.run().job.state, world.asks, len(world.of("outage"))) == ("ready", [], 1)


@pytest.mark.parametrize("stage", ["plan", "write", "review"])
def test_after_a_day_only_a_person_lets_it_go_on(stage: str):
    world = failing(stage, 60).run()
    assert engine.needs_person(world.job)
    tries = len(world.of(stage))
    assert (world.answer("pause").run().job.state, len(world.of(stage))) == ("held", tries)
    assert world.order("resume").run().job.state == "waiting"
    assert world.answer("retry").run().job.state == "ready"


@pytest.mark.parametrize("stage", ["plan", "write", "review"])
def test_a_refusal_of_the_content_is_not_repeated(stage: str):
    world = goal(approves=True, budget_usd=20)
    world.agents[f"/{stage}"] = lambda call: replace(DOWN, is_outage=False, is_refusal=True)
    world.run()
    steps = [action.step for action in world.of(stage)]
    assert len(steps) == len(set(steps)) > 0
    assert (engine.needs_person(world.job), world.of("lead")) == (True, [])
