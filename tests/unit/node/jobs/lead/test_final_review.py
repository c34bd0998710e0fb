"""The review of a job's merged work against its goal."""

import pytest

from node.jobs.delivery.texts import status_of
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Conditions
from node.jobs.state.job import Settings
from node.jobs.steps import stages
from tests.sim.jobs import Reply, prompt_of, verdict
from tests.unit.node.jobs.lead.worlds import HEAD, goal, task

GAP = {"weight": "important", "file": "a.py", "text": "b calls it with two arguments"}


def test_a_job_of_several_steps_gets_one_review_of_the_whole_and_one_of_a_single_step_none():
    world = goal(approves=True).run(but=lambda action: "read_result" in action.id)
    (review,) = world.open("read_result")
    assert (world.job.state, review.commit, review.may_run_code) == ("running", world.line, True)
    assert all(text in prompt_of(review) for text in ("limit the login", "per account", "<all.diff>"))
    assert (world.run().job.state, len(world.of("read_result"))) == ("ready", 1)
    assert goal(HEAD + task("a"), approves=True).run().of("read_result") == []


def test_three_steps_with_one_mistake_take_ten_runs_of_agents():
    world = goal(HEAD + task("a") + task("b") + task("c"), approves=True)
    world.agents["a"] = lambda call: Reply(files={"a.py": str(call.number)})
    world.agents["a/review"] = lambda call: verdict() if call.number else verdict(GAP)
    world.agents["b/review"] = lambda call: verdict(GAP | {"weight": "minor", "about": "brief"}, word="approve")
    assert (world.run().job.state, sum(isinstance(one, RunAgent) for one in world.issued)) == ("ready", 10)


def test_a_serious_finding_becomes_a_fix_step_within_the_approved_files_and_the_others_stand_at_the_end():
    world = goal(HEAD + task("a", "a.py", "CLAUDE.md") + task("b"), approves=True)
    world.agents["/read_result"] = lambda call: verdict(GAP, GAP | {"file": "other.py"}, GAP | {"weight": "minor"})
    fix = world.run().job.steps["fix-review-1"]
    assert (world.job.state, fix.plan.owns, GAP["text"] in fix.plan.prompt) == ("ready", ("a.py", "b.py"), True)
    assert (len(world.of("read_result")), len(world.of("review", "fix-review-1"))) == (1, 1)
    assert [line.split(":")[0] for line in world.json()["cautions"][1:]] == ["  important, other.py", "  minor, a.py"]


@pytest.mark.parametrize("verb", ["cancel", "override"])
def test_a_finding_whose_fix_is_given_up_stays_open_for_every_pull_request(verb):
    world = goal(approves=True, is_stacked=True)
    critical = GAP | {"weight": "critical"}
    world.agents["/read_result"] = lambda call: verdict(critical)
    world.agents["fix-review-1"] = lambda call: Reply(files={"a.py": f"try {call.number}"})
    world.agents["fix-review-1/review"] = lambda call: verdict(GAP | {"text": "it is no better"})
    world.run().order(verb, "fix-review-1").run()
    assert f"  critical, a.py: {GAP['text']}" in world.json()["cautions"]
    statuses = [status_of(world.job, count) for count in (1, len(world.job.landings))]
    assert [(state, "critical findings: 1" in words) for state, words in statuses] == [("failure", True)] * 2


def test_a_cancelled_fix_is_an_unfinished_step_of_the_last_pull_request():
    world = goal(approves=True, is_stacked=True)
    world.agents["/read_result"] = lambda call: verdict(GAP)
    world.agents["fix-review-1/review"] = lambda call: verdict(GAP)
    world.run().order("cancel", "fix-review-1").run()
    assert status_of(world.job, len(world.job.landings))[0] == "failure"


def test_a_reviewer_that_read_outside_text_starts_no_step():
    world = goal(approves=True)
    world.agents["/read_result"] = lambda call: Reply(letters=verdict(GAP).letters, outside="WebFetch")
    assert (list(world.run().states), GAP["text"] in world.json()["cautions"][1]) == (["a", "b"], True)


@pytest.mark.parametrize("reply", [Reply(letters={}), Reply(outcome="lost"), Reply(outcome="timed_out")])
def test_a_review_without_a_verdict_is_named_with_the_result(reply):
    world = goal(approves=True)
    world.agents["/read_result"] = lambda call: reply
    assert (world.run().job.state, "The whole was not reviewed" in world.json()["cautions"][1]) == ("ready", True)


def test_the_last_pull_request_waits_for_the_review_and_a_hold_does_not_keep_it_back():
    world = goal(approves=True, is_stacked=True)
    assert world.job.settings == Settings(is_stacked=True)
    world.run(until=lambda: len(world.of("review")) == 2).send(Conditions(held="a hold"))
    world.run(until=lambda: world.open("read_result"))
    assert stages.end_of_next(world.job, 0, is_checked=True) == 0
    assert stages.end_of_next(world.run().job, 0, is_checked=True) == 2
