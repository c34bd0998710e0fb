"""A step keeps its work through retries, stray files and changes of the plan."""

import pytest

from node.jobs import engine
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.state.events import Judged
from tests.sim.jobs import Reply, World, prompt_of, stage_of, step_of, verdict
from tests.unit.node.jobs.lead.worlds import HEAD, blocked, decide, goal, task
from tests.unit.node.jobs.steps.test_planned_steps import BUG, step, tdd_world, world_of

QUESTION = {"done.json": {"blocked": "question", "text": "which port?"}}


def turns(world, name="a"):
    return [one for one in world.calls if (one.action.step, stage_of(one.action)) == (name, "write")]


def test_every_retry_has_the_newest_merged_work_and_the_earlier_changes_also_in_a_fresh_conversation():
    world = world_of(step("a"), step("b"))
    world.agents["a"] = lambda call: Reply(files={"a.py": call.tree.get("a.py", "") + str(call.number)})
    world.commands["check.sh"] = lambda call: call.tree.get("a.py", "012") == "012"
    world.run(but=lambda action: step_of(action) == "a").run()
    _, second, third = turns(world)
    assert (world.job.state, "b.py" in second.tree, third.action.continues) == ("ready", True, "")
    assert "- b.py" in second.prompt
    assert f"git diff {world.job.landings[0].commit[:12]}" in third.prompt


def test_a_conflict_before_a_retry_is_told_with_the_failure_and_its_markers_are_not_merged():
    steps = (StepPlan("a", "Write a.", verify=(Verifier("run", "pytest"),)), StepPlan("b", "Write b."))
    world = World(Plan(steps=steps))
    world.agents["/write"] = lambda call: Reply(files={} if call.number else {"same": call.action.step})
    world.commands["pytest"] = lambda call: call.tree["same"] != "a"
    world.run(but=lambda action: step_of(action) == "a").run()
    assert all(text in turns(world)[1].prompt for text in ("`pytest` failed", "Resolve the merge conflicts"))
    assert ("Conflict markers are left" in world.item, world.tree["same"]) == (True, "b")


def test_a_test_first_step_is_refreshed_and_proved_without_another_turn():
    world = world_of(step("a", owns=("a.py", "tests/test_a.py"), test="tdd"), step("b"))
    world.commands["one.sh"] = lambda call: "a.py" in call.tree
    world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "assert"}, files={"a.py": "code"})
    world.run(but=lambda action: step_of(action) == "a").order("refresh", "a").run()
    assert (world.job.state, len(turns(world))) == ("ready", 1)
    assert "b.py" in world.commits[world.of("red")[0].commit][0]


def test_a_stray_file_is_left_out_without_a_turn_and_named_to_the_reviewer_and_the_person():
    world = tdd_world()
    world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "assert"}, files={"a.py": "x", "README": "stray"})
    assert (world.run().job.state, world.tree["README"], len(turns(world))) == ("ready", "hello", 1)
    assert "- README" in prompt_of(world.of("review")[0])
    assert world.json()["cautions"][1:] == ["  a: README"]
    assert all(one.tree["README"] == "hello" for one in world.calls)


def test_a_stray_file_that_the_check_needs_is_kept_and_waits_for_a_person():
    world = world_of(step("a", max_retries=0))
    world.agents["a"] = lambda call: Reply(files={"a.py": "x", "README": "needed"})
    world.commands["check.sh"] = lambda call: call.tree["README"] == "needed"
    assert "does not own: README" in world.run().item
    assert (world.answer("accept").run().job.state, world.tree["README"]) == ("ready", "needed")
    assert world.json()["cautions"] == []


def test_in_a_task_file_the_writer_is_asked_about_a_stray_file_once_for_free():
    for undoes, state in ((True, "done"), (False, "needs_human")):
        world = World(Plan(steps=(StepPlan("a", "Write a.", owns=("a.py",), max_retries=0),)))
        world.agents["a"] = lambda call, undoes=undoes: Reply(
            files={"a.py": "x", "stray": None if undoes and call.number else "x"}
        )
        assert (world.run().states["a"], len(turns(world)), world.job.steps["a"].attempt) == (state, 2, 1)


def test_a_new_need_restarts_a_stopped_step_behind_it_with_its_work():
    world = goal(HEAD + task("a", "a.py", "dep.py"), approves=True)
    world.agents["a"] = lambda call: Reply(files={"a.py": "half"}, letters=None if "dep.py" in call.tree else QUESTION)
    change = task("dep") + task("a", "a.py", "dep.py", more='needs = ["dep"]')
    world.agents["/lead"] = lambda call: decide(change=change)
    assert (world.run().job.state, world.of("ask"), len(world.of("lead"))) == ("ready", [], 1)
    assert turns(world)[1].tree["a.py"] == "half"


def test_the_steps_of_a_split_take_over_the_files_that_they_own():
    change = task("x", "a.py", more='replaces = "a"') + task("y", "b.py", more='replaces = "a"')
    half = Reply(files={"a.py": "half a", "b.py": "half b"}, letters=QUESTION)
    world = blocked(decide(change=change), text=HEAD + task("a", "a.py", "b.py"), question=half)
    (first,) = turns(world, "x")
    assert (world.job.state, first.tree["a.py"], "b.py" in first.tree) == ("ready", "half a", False)
    assert (turns(world, "y")[0].tree["b.py"], "do not write it again" in first.prompt) == ("half b", True)


def test_the_answer_to_a_question_does_not_read_as_a_failure():
    world = blocked(decide({"do": "retry", "step": "a", "text": "port 80"}))
    assert not any(text in turns(world)[1].prompt for text in ("not accepted", "will fail"))


def test_minor_findings_reach_a_writer_that_goes_back_and_its_dispute_reaches_the_reviewer():
    minor = BUG | {"weight": "minor", "text": "a broken example"}
    world = world_of(step("a"))
    world.agents["a"] = lambda call: Reply(
        files={"a.py": str(call.number)},
        letters={"done.json": {"summary": "s", "disputed": "it is right" * call.number}},
    )
    world.agents["reviewer"] = lambda call: verdict(minor, word="approve") if call.number else verdict(BUG, minor)
    world.run()
    assert all(text in turns(world)[1].prompt for text in ("off by one", "a broken example", "Fix each finding"))
    assert "> it is right" in prompt_of(world.of("review")[1])
    assert world.json()["cautions"] == ["Open findings of the reviews:", "  a: minor, a.py:3: a broken example"]


def test_a_writer_is_told_of_the_steps_before_it_unless_they_read_outside_text():
    for outside in ("", "WebFetch"):
        world = world_of(step("a"), step("b", after=("a",)))
        world.agents["a"] = lambda call, outside=outside: Reply(files={"*": "x"}, message="added f()", outside=outside)
        assert ("> added f()" in turns(world.run(), "b")[0].prompt) == (not outside)


@pytest.mark.parametrize(("cost_usd", "lost_usd"), [(None, 2.5), (0.1, 0)])
def test_a_lost_task_that_told_no_cost_is_charged_its_share_and_the_job_goes_on(cost_usd, lost_usd):
    world = World(Plan(steps=(StepPlan("a", "Write a."),)), budget_usd=5)
    world.agents["a"] = lambda call: (
        Reply(files={"*": "x"}) if call.number else Reply(outcome="lost", cost_usd=cost_usd)
    )
    assert (world.run().job.state, world.json()["lost_usd"], world.of("ask")) == ("ready", lost_usd, [])


def test_a_job_that_waits_for_the_charges_of_lost_tasks_asks_and_goes_on_when_one_is_lowered():
    world = World(Plan(steps=(StepPlan("a", "Write a."),)), budget_usd=1)
    world.agents["a"] = lambda call: Reply(files={"*": "x"}) if call.number > 1 else Reply(outcome="lost")
    assert "$1.00 that lost tasks may have spent" in world.run().item
    task = next(iter(world.job.lost))
    for _ in range(2):
        engine.recount(world.job, task, 0.1, world.now)
    assert (world.states, world.job.lost_usd, world.job.cost_usd) == ({"a": "running"}, 0.5, 0.1)
    assert [one.kind for one in world.job.pending.values()] == ["RunAgent"]


def test_a_writer_and_its_verifier_get_further_shares_without_an_attempt():
    plan = StepPlan("a", "Write a.", verify=(Verifier("agent", "Whole?"),), max_retries=0)
    world = World(Plan(steps=(plan,)), budget_usd=10)
    world.agents["/write"] = lambda call: Reply(files={"a.txt": f"{call.number}"}, cost_usd=0.1 if call.number else 99)
    world.agents["/agent"] = lambda call: verdict() if call.number else Reply(cost_usd=99)
    assert (world.run().job.state, world.job.steps["a"].attempt, len(world.of("agent"))) == ("ready", 1, 2)
    assert [call.tree.get("a.txt") for call in turns(world)] == [None, "0"]


def test_a_writer_that_never_ends_stops_at_the_jobs_budget():
    world = World(Plan(steps=(StepPlan("a", "Write a.", max_retries=0),)), budget_usd=5)
    world.agents["a"] = lambda call: Reply(files={"a.txt": f"{call.number}"}, cost_usd=99)
    assert "too little for this step" in world.run().item
    assert (world.job.cost_usd, world.job.steps["a"].attempt) == (pytest.approx(5, abs=0.01), 1)


def test_the_cost_of_a_models_check_is_counted():
    world = World(Plan(steps=(StepPlan("a", "Write a.", verify=(Verifier("model", "Whole?"),)),)))
    world.run(until=lambda: world.open("model"))
    world.send(Judged(id=world.open("model")[0].id, passed=True, cost_usd=0.25))
    assert (world.run().job.cost_usd, world.json()["steps"][0]["checks"][0]["cost_usd"]) == (0.25, 0.25)
