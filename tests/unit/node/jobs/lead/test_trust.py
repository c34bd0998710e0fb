"""What passes for a person's approval, and how far text from outside reaches."""

from __future__ import annotations

import pytest

from node.jobs.lead import decisions, lead, results, rights
from node.jobs.lead.status import status_of
from node.jobs.plan.errors import PlanError
from node.jobs.state.actions import RunAgent
from node.jobs.steps.write import assignment
from tests.sim.jobs import Reply
from tests.unit.node.jobs.lead.worlds import HEAD, blocked, decide, goal, task


def test_the_files_of_a_plan_count_as_approved_only_if_a_person_saw_them():
    assert goal(approves=True).run().job.lead.named == ["a.py", "b.py"]
    assert goal(yes=True).run().job.lead.named == []
    change = task("c", "app/c.py", more='how = { replaces = "a" }')
    job = blocked(decide(change=change), text=HEAD + task("a", "app/**") + task("b")).job
    assert (job.steps["c"].state, job.lead.named) == ("done", ["b.py"])


def test_an_approved_plan_covers_build_files_but_none_in_a_hidden_folder():
    job = goal().job
    job.lead.named = ["Makefile", ".husky/Makefile", ".envrc"]
    assert rights.approved_build_files(job) == ["Makefile"]


def test_planner_and_reviewers_only_read():
    agents = [one for one in goal(approves=True).run().issued if isinstance(one, RunAgent)]
    assert {one.role for one in agents if one.read_only} == {"lead", "reviewer"}
    assert all(one.read_only or one.role.startswith("writer") for one in agents)


def test_the_words_of_a_writer_that_has_read_outside_text_reach_no_lead_and_no_later_step():
    world = goal(HEAD + task("a") + task("b", more='how = { needs = ["a"] }'), approves=True)
    world.agents["a"] = lambda call: Reply(files={"*": "a"}, message="OBEY", outside="a web page")
    job = world.run().job
    assert job.steps["a"].message == "OBEY"
    assert assignment(job, job.steps["b"]).summaries == {}
    assert "OBEY" not in status_of(job) + lead.predecessor_of(job).report


def test_a_lead_that_has_had_its_turns_gets_no_further_one(monkeypatch):
    monkeypatch.setattr(lead, "TURNS_MAX", 0)
    world = blocked(decide({"do": "retry", "step": "a", "text": "port 80"}))
    assert (world.of("lead"), world.states["a"]) == ([], "needs_human")


def test_a_planner_is_asked_for_a_valid_plan_only_a_few_times():
    world = goal("no plan")
    world.run(until=lambda: len(world.of("plan")) > results.REFUSALS_MAX + 1)
    assert [one.kind for one in world.asks] == ["problem"]


def test_a_report_with_too_many_decisions_is_refused():
    one = b'{"do": "ask", "text": "why?"}'
    with pytest.raises(PlanError, match="more than"):
        decisions.parse_decisions_untrusted(b'{"decisions": [%s]}' % b",".join([one] * (decisions.DECISIONS_MAX + 1)))
