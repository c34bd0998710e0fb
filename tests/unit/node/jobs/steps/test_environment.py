"""Faults of the environment: they cost no attempt, are repaired once, and make one item for each cause."""

import pytest
from msgspec.structs import replace

from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.plan.profile import Choice
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Conditions
from node.jobs.state.job import Settings
from tests.sim.jobs import PROFILE, Reply, World, prompt_of, stage_of
from tests.unit.node.jobs.lead.worlds import goal
from tests.unit.node.jobs.steps.test_planned_steps import step, tdd_world, world_of

NO_UV = Reply(outcome="failed", lacks="the program uv", tail="sh: uv: not found")
NO_MODULE = Reply(outcome="failed", lacks="the module hypothesis", tail="No module named 'hypothesis'")
NO_SETUP = Reply(outcome="failed", lacks="setup", tail="the index does not answer")
LED = Settings(lead=Choice("claude"))


def attempts(world):
    return [one.attempt for one in world.job.steps.values()]


def test_a_stale_cache_is_repaired_on_its_machine_and_is_neither_an_attempt_nor_flaky():
    world = world_of(step("a"))
    world.commands["check.sh"] = lambda call: call.action.without_cache or NO_MODULE
    first, second = (one for one in world.run().calls if stage_of(one.action) == "check")
    assert (world.job.state, attempts(world), world.json()["steps"][0]["flaky"]) == ("ready", [1], False)
    assert (second.node, second.action.must_run) == (first.node, True)


def test_a_machine_that_lacks_what_another_has_is_avoided_from_then_on():
    world = world_of(step("a"), step("b", after=("a",)))
    world.run(until=lambda: world.open("check"))
    bad = world.start(world.open("check")[0])
    world.commands["check.sh"] = lambda call: call.node != bad or NO_UV
    assert (world.run().job.state, attempts(world), world.job.avoid) == ("ready", [1, 1], (bad,))
    assert bad in world.of("write", "b")[0].placement.avoid


@pytest.mark.parametrize("fault", [NO_UV, NO_MODULE, NO_SETUP])
def test_one_cause_makes_one_item_with_diagnosis_and_last_words_and_no_run_of_an_agent(fault):
    world = world_of(step("a"), step("b"), settings=LED)
    world.agents["/write"] = lambda call: Reply(files={"*": "x"}, message="my tests pass")
    world.commands["check.sh"] = lambda call: fault
    item = world.run().item
    assert all(text in item for text in (f"a remedy for {fault.lacks}", f"> {fault.tail}", "> my tests pass"))
    assert (set(world.states.values()), attempts(world)) == ({"needs_human"}, [1, 1])
    assert [stage_of(one) for one in world.issued if isinstance(one, RunAgent)] == ["write", "write"]
    world.commands.clear()
    assert (world.answer("retry").run().job.state, len(world.of("write"))) == ("ready", 2)


def test_the_item_of_a_cause_passes_to_the_next_step_when_its_own_is_cancelled():
    world = world_of(step("a"), step("b"))
    world.commands["check.sh"] = lambda call: NO_UV
    first = world.run().asks[0].step
    assert [one.step for one in world.answer("cancel").run().asks] == list({"a", "b"} - {first})


@pytest.mark.parametrize("fault", [NO_MODULE, NO_SETUP])
def test_what_only_the_result_lacks_is_the_fault_of_the_work(fault):
    world = world_of(step("a"))
    world.agents["a"] = lambda call: Reply(files={"a.py": "right" if call.number else "wrong"})
    world.commands["check.sh"] = lambda call: call.tree.get("a.py") != "wrong" or fault
    first, second = world.run().of("write")
    assert (world.job.state, attempts(world), fault.tail in prompt_of(second)) == ("ready", [2], True)
    assert (first.setup_may_fail, second.setup_may_fail) == (False, True)


def test_a_verifier_that_lacks_what_its_step_is_to_write_is_an_ordinary_failure():
    world = World(Plan(steps=(StepPlan("a", "Write tool.", verify=(Verifier("run", "python -m tool"),)),)))
    world.agents["a"] = lambda call: Reply(files={"tool.py" if call.number else "other.py": "x"})
    world.commands["tool"] = lambda call: "tool.py" in call.tree or Reply(outcome="failed", lacks="the module tool")
    assert (world.run().job.state, attempts(world)) == ("ready", [2])


def test_a_new_test_may_lack_its_steps_module_but_is_not_red_because_the_setup_fails():
    for fault, state, runs in (
        (Reply(outcome="failed", lacks="the module a"), "done", 1),
        (NO_SETUP, "needs_human", 3),
    ):
        world = tdd_world()
        world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "assert"}, files={"a.py": "code"})
        world.commands["one.sh"] = lambda call, fault=fault: "a.py" in call.tree or fault
        assert (world.run().states["a"], len(world.of("red"))) == (state, runs)


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        (NO_SETUP, "the index does not answer"),
        (Reply(files={"*": "half"}, letters={"done.json": {"blocked": "environment", "text": "no uv here"}}), "no uv"),
    ],
)
def test_a_writers_fault_is_repaired_once_and_then_goes_to_a_person_and_not_to_the_lead(fault, words):
    world = world_of(step("a"), step("b"), settings=LED)
    world.agents["/write"] = lambda call: fault
    assert (words in world.run().item, attempts(world), world.of("lead")) == (True, [1, 1], [])
    assert [one.without_cache for one in world.of("write", "a")] == [False, True]
    world.agents.clear()
    assert (world.answer("retry").run().job.state, attempts(world)) == ("ready", [1, 1])
    assert "was not accepted" not in prompt_of(world.of("write", "a")[-1])


def test_the_base_is_checked_beside_the_planner_and_no_writer_starts_where_the_check_cannot_run():
    world = goal(approves=True)
    assert (len(world.open("base")), len(world.open("plan"))) == (1, 1)
    world.commands["check.sh"] = lambda call: NO_UV
    assert ("lack the program uv" in world.run().item, world.of("write"), world.job.state) == (True, [], "waiting")
    world.send(Conditions(machines=3, profile=replace(PROFILE, check="sh other.sh")))
    assert (world.asks, world.run().job.state) == ([], "ready")
    assert {one.command for one in world.of("check")} == {"sh other.sh"}


def test_a_manifest_that_cannot_be_installed_without_its_steps_code_stops_nothing():
    world = world_of(step("a", owns=("a.py", "tests/test_a.py", "pyproject.toml"), test="tdd"))
    world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "x"}, files={"a.py": "x", "pyproject.toml": "x"})
    world.commands["one.sh"] = lambda call: "a.py" in call.tree or NO_SETUP
    assert (world.run().job.state, attempts(world)) == ("ready", [1])


def test_a_plan_needs_its_person_at_once_although_the_base_is_still_being_checked():
    world = goal()
    world.run(but=lambda action: action in world.open("base"))
    shown = world.json()
    assert (len(world.open("base")), shown["state"], shown["needs_person"]) == (1, "waiting", True)
    assert "approve the plan" in shown["reason"]
    assert (world.answer("approve").job.state, world.of("write")) == ("running", [])
    assert world.run().job.state == "ready"


@pytest.mark.parametrize(("word", "state"), [("accept", "ready"), ("cancel", "cancelled"), ("retry", "waiting")])
def test_a_person_may_let_a_job_repair_its_own_setup(word, state):
    world = goal(approves=True)
    world.commands["check.sh"] = lambda call: len(call.tree) > 3 or NO_SETUP
    assert world.run().answer(word).run().job.state == state
    assert all(one.setup_may_fail for one in world.of("write"))


def test_tests_that_fail_before_the_job_stop_nothing_and_are_named_to_the_person_and_the_writers():
    world = goal()
    world.commands["check.sh"] = lambda call: len(call.tree) > 3 or Reply(outcome="failed", tests=("test_old",))
    assert "already fails before this job: test_old" in world.run().item
    assert world.answer("approve").run().job.state == "ready"
    assert "test_old" in prompt_of(world.of("write")[0])


def test_a_corrected_check_judges_the_stopped_steps_again_and_the_merged_work_once_more():
    world = world_of(step("a"), step("b", max_retries=0), step("c"))
    world.commands["check.sh"] = lambda call: {"a": True, "b": False, "c": NO_UV}.get(call.action.step, True)
    assert (world.run().states["a"], len(world.asks)) == ("done", 2)
    world.send(Conditions(machines=3, profile=replace(PROFILE, check="sh other.sh")))
    assert (world.run().job.state, len(world.of("write"))) == ("ready", 3)
    assert (world.of("full")[-1].command, world.of("full")[-1].commit) == ("sh other.sh", world.line)
