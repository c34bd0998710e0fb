"""The engine on the steps of a planned job: proof, check, review, the train, and the full check."""

import subprocess

import msgspec
import pytest
from msgspec.structs import replace

from mesh.base.errors import Refused
from node.jobs import engine
from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.state.actions import RunCommand
from node.jobs.state.events import QUARANTINE_RUNS, Conditions
from node.jobs.state.job import LOG_MAX, Settings
from node.jobs.steps import commands, full_check, merge_queue, review, write
from tests.sim.jobs import BASE, PROFILE, Reply, World, prompt_of, stage_of, step_of, verdict

BUG = {"weight": "important", "about": "code", "file": "a.py", "line": 3, "text": "off by one"}
AFFECTED = replace(PROFILE, check="sh check.sh --all", affected="pick")


def step(name, **fields):
    return StepPlan(name, **{"prompt": f"Write {name}.", "owns": (f"{name}.py",), "test": "check"} | fields)


def world_of(*steps, **options):
    world = World(Plan(goal="a goal", steps=steps), **options)
    return world.run(until=lambda: any(one.began for one in world.job.steps.values()))


def always_new(call):
    return Reply(files={"*": "x" * (call.number + 1)})


def tdd_world(**fields):
    world = world_of(step("a", owns=("a.py", "tests/test_a.py"), test="tdd", **fields))
    world.commands["one.sh"] = lambda call: "a.py" in call.tree or call.tree.get("tests/test_a.py") == "empty"
    return world


def kinds(world):
    return [one["kind"] for one in world.json()["steps"][0]["checks"]]


def test_a_test_fails_at_red_and_passes_at_the_end_then_check_then_another_agents_review():
    world = tdd_world()
    world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "assert"}, files={"a.py": "code"})
    assert (world.run().job.state, kinds(world)) == ("ready", ["red", "prove", "check", "review"])
    (red,), (review,) = world.of("red"), world.of("review")
    assert (red.command, red.expects_failure, "a.py" in world.commits[red.commit][0]) == (
        "sh one.sh tests/test_a.py",
        True,
        False,
    )
    assert (review.unlike.agent, review.read_only) == ("claude", True)
    assert (world.of("write")[0].names_test, review.names_test) == (True, False)
    assert world.of("train") == world.of("full") == []


@pytest.mark.parametrize(
    ("reply", "words"),
    [
        (Reply(red={"tests/test_a.py": "empty"}, files={"a.py": "code"}), "proves nothing"),
        (Reply(red={"tests/test_a.py": "assert"}), "failed"),
        (Reply(files={"a.py": "code"}), "done.json"),
        (Reply(files={"a.py": "code"}, letters={"done.json": {"test": "t; true", "red": "HEAD"}}), "done.json"),
    ],
)
def test_a_proof_that_proves_nothing_is_not_merged(reply, words):
    world = tdd_world(max_retries=0)
    world.agents["a"] = lambda call: reply
    assert words in world.run().item
    assert world.tree == BASE


@pytest.mark.parametrize("is_red", [True, False])
def test_without_a_command_for_one_test_the_whole_check_runs_on_the_start_and_a_pass_there_is_named(is_red):
    world = world_of(step("a", owns=("a.py", "tests/test_a.py"), test="tdd"), profile=replace(PROFILE, test_one=""))
    world.commands["check.sh"] = lambda call: "a.py" in call.tree or call.tree.get("tests/test_a.py") != "strict"
    world.agents["a"] = lambda call: Reply(files={"a.py": "code", "tests/test_a.py": "strict" if is_red else "empty"})
    assert (world.run().job.state, kinds(world)) == ("ready", ["red", "check", "review"])
    (red,), (writer,), (review,) = world.of("red"), world.of("write"), world.of("review")
    assert (red.command, sorted(world.commits[red.commit][0].keys() - BASE)) == ("sh check.sh", ["tests/test_a.py"])
    assert ("Work test first" in prompt_of(writer), '"test":' in prompt_of(writer)) == (True, False)
    assert ("no test fails without the step's code" in prompt_of(review)) != is_red
    assert world.json()["cautions"] == ([] if is_red else ["No test fails without the code of these steps:", "  a"])


def test_the_excerpt_of_a_failed_check_has_whole_lines_and_no_stack_frames():
    world = world_of(step("a", max_retries=0))
    tail = "noise " * 200 + "\nAssertionError: 1 != 2\n" + "    at Module._load (node:internal/loader:1091:12)\n" * 20
    world.commands["check.sh"] = lambda call: "a.py" not in call.tree or Reply(outcome="failed", tail=tail)
    world.agents["a"] = lambda call: Reply(files={"a.py": "code"})
    assert world.run().json()["steps"][0]["checks"][0]["reasons"][-1] == "AssertionError: 1 != 2"


def test_no_commit_of_the_agent_runs_but_its_result():
    world = tdd_world()
    world.agents["a"] = lambda call: Reply(
        red={"tests/test_a.py": "assert", "one.sh": "exit 1"}, files={"a.py": "code", "one.sh": BASE["one.sh"]}
    )
    assert world.run().job.state == "ready"
    assert {one.tree["one.sh"] for one in world.calls if isinstance(one.action, RunCommand)} == {BASE["one.sh"]}


def test_a_test_that_is_not_found_on_the_start_proves_nothing():
    world = tdd_world(max_retries=0)
    world.agents["a"] = lambda call: Reply(red={"tests/test_a.py": "assert"}, files={"a.py": "code"})
    world.commands["one.sh"] = lambda call: "a.py" in call.tree or Reply(outcome="failed", tail="ERROR: not found: x")
    assert "is not found on the step's start" in world.run().item
    assert world.tree == BASE


def test_the_test_of_each_result_is_proved_anew():
    world = tdd_world(max_retries=1)
    world.agents["a"] = lambda call: Reply(
        red={"tests/test_a.py": "empty" if call.number else "assert"}, files={"a.py": "code"}
    )
    world.agents["reviewer"] = lambda call: verdict(BUG)
    assert "proves nothing" in world.run().item


def test_a_pairs_test_that_proves_nothing_goes_back_to_its_author_and_the_code_stays():
    world = tdd_world(pair=True)
    world.agents["a/test"] = lambda call: Reply(red={"tests/test_a.py": "strict" if call.number else "empty"})
    world.agents["a"] = lambda call: Reply(files={"a.py": "code"})
    again = [one for one in world.run().calls if stage_of(one.action) == "test"][1]
    assert ("proves nothing" in again.prompt, again.tree["a.py"]) == (True, "code")
    assert (world.job.state, world.tree["tests/test_a.py"]) == ("ready", "strict")


def test_with_pair_another_agent_writes_the_test_and_the_writer_may_not_change_it():
    world = tdd_world(pair=True)
    world.agents["a/test"] = lambda call: Reply(red={"tests/test_a.py": "strict"})
    world.agents["a"] = lambda call: Reply(
        files={"a.py": "code", "tests/test_a.py": "strict" if call.number else "loose"}
    )
    first, second = world.run().of("write")
    assert (first.unlike.agent, first.continues, "tests/test_a.py" in prompt_of(first)) == ("claude", "", True)
    assert "the other agent's tests" in prompt_of(second)
    assert (world.job.state, world.tree["tests/test_a.py"]) == ("ready", "strict")


def test_a_missing_letter_is_asked_for_once_and_then_taken_as_done():
    world = world_of(step("a"))
    world.agents["a"] = lambda call: Reply(
        files={"a.py": "x"}, letters={}, message="again" if call.number else "the work"
    )
    assert (len(world.run().of("write")), world.job.state, world.job.steps["a"].attempt) == (2, "ready", 1)
    assert world.job.steps["a"].message == "the work"


def test_a_workers_question_is_answered_in_its_conversation():
    world = world_of(step("a"))
    world.agents["a"] = lambda call: (
        always_new(call)
        if call.number
        else Reply(letters={"done.json": {"blocked": "question", "text": "Which port?"}})
    )
    assert (world.run().asks[0].kind, world.asks[0].title) == ("question", "a: Which port?")
    second = world.answer("Port 8080.").run().of("write")[1]
    assert (bool(second.continues), "Port 8080." in prompt_of(second), world.job.state) == (True, True, "ready")


def test_the_ladder_raises_the_effort_then_takes_the_fallback():
    world = world_of(
        step("a", size="S"),
        profile=replace(
            PROFILE, models={"writer.small": ModelRow(Choice("claude", "haiku", "medium"), Choice("codex", "big"))}
        ),
    )
    world.commands["check.sh"] = lambda call: False
    rungs = [(one.choice.model, one.choice.effort, bool(one.continues)) for one in world.run().of("write")]
    assert rungs == [
        ("haiku", "medium", False),
        ("haiku", "medium", True),
        ("haiku", "high", False),
        ("big", "", False),
    ]
    assert (world.of("write")[0].tool_calls, world.of("write")[0].polite_s, len(world.asks)) == (40, 1200, 1)


def test_without_a_named_fallback_the_model_stays():
    world = world_of(
        step("a", size="S"), profile=replace(PROFILE, models={"writer.small": ModelRow(Choice("claude", "haiku"))})
    )
    world.commands["check.sh"] = lambda call: False
    assert {one.choice.model for one in world.run().answer("retry").run().of("write")} == {"haiku"}


def test_one_counter_counts_every_kind_of_failure():
    world = world_of(step("a"))
    replies = [Reply(files={"other.py": "x"}), Reply(outcome="stalled"), Reply(files={"a.py": "x"})]
    world.agents["a"], world.agents["reviewer"] = lambda call: replies[call.number], lambda call: verdict(BUG)
    assert (len(world.run().of("write")), world.states) == (3, {"a": "needs_human"})


def test_a_reviewer_that_always_objects_gets_two_rounds_and_then_one_item():
    world = world_of(step("a"))
    world.agents["a"], world.agents["reviewer"] = always_new, lambda call: verdict(BUG)
    assert (len(world.run().of("review")), len(world.asks), world.tree) == (2, 1, BASE)
    assert all("off by one" in prompt_of(world.of(stage)[1]) for stage in ("write", "review"))
    assert world.json()["steps"][0]["findings"] == [BUG]
    assert world.order("override", text="it is right").run().job.state == "ready"
    assert (len(world.of("check")), len(world.of("review")), world.of("train")) == (3, 2, [])


def test_the_lead_gets_a_step_before_a_person_and_may_retry_it_twice():
    world = world_of(step("a"), settings=Settings(lead=Choice("claude")))
    world.agents["a"], world.agents["reviewer"] = always_new, lambda call: verdict(BUG)
    world.agents["lead"] = lambda call: Reply(
        letters={"decisions.json": {"decisions": [{"do": "retry", "step": "a", "text": "Count from 0."}]}}
    )
    assert (len(world.run().of("write")), len(world.of("lead")), len(world.asks)) == (4, 3, 1)
    assert "Count from 0." in prompt_of(world.of("write")[2])


@pytest.mark.parametrize("finding", [BUG | {"weight": "minor"}, BUG | {"about": "brief"}, BUG | {"file": "other/b.py"}])
def test_a_finding_that_the_author_cannot_act_on_does_not_send_it_back(finding):
    world = world_of(step("a"), settings=Settings(lead=Choice("claude")))
    world.agents["reviewer"] = lambda call: verdict(finding)
    assert (world.run().states, len(world.of("write"))) == ({"a": "done"}, 1)
    assert len(world.of("lead")) == (finding["weight"] != "minor")


def test_a_review_must_answer_each_weakened_test():
    for answers in (True, False):
        world = world_of(step("a", owns=("a.py", "tests/old.py")), base=BASE | {"tests/old.py": "assert"})
        world.agents["a"] = lambda call: Reply(files={"a.py": "x", "tests/old.py": None})
        answer = verdict({"weight": "minor", "file": "tests/old.py", "text": "obsolete"}, word="approve")
        world.agents["reviewer"] = lambda call, answer=answer, answers=answers: (
            answer if answers and call.number else verdict()
        )
        assert all("tests/old.py" in prompt_of(one) for one in world.run().of("review"))
        assert (world.states["a"], len(world.of("review"))) == (
            ("done", 2) if answers else ("needs_human", write.REPORT_TURNS_MAX)
        )


@pytest.mark.parametrize(
    "reply",
    [
        Reply(letters={}),
        Reply(letters={"verdict.json": b"\xff" * 300_000}),
        Reply(outcome="timed_out"),
        Reply(outcome="lost"),
    ],
)
def test_a_reviewer_without_a_verdict_approves_nothing(reply):
    world = world_of(step("a"))
    world.agents["reviewer"] = lambda call: reply
    assert "gave no verdict" in world.run().item
    assert (world.tree, len(world.of("write")), world.asks[0].options[0]) == (BASE, 1, "retry")


def test_a_red_check_is_tried_elsewhere_and_a_flaky_one_costs_nothing():
    world = world_of(step("a"))
    world.commands["check.sh"] = lambda call: call.number > 0 or Reply(outcome="failed", tests=("test_clock",))
    row = world.run().json()["steps"][0]
    assert (row["state"], row["attempt"], row["flaky"]) == ("done", 1, True)
    assert len({one.node for one in world.calls if stage_of(one.action) == "check"}) == 2
    assert [(one.outcome, one.tests) for one in world.of("record")] == [("flaky", ("test_clock",)), ("merged", ())]


def test_tests_in_quarantine_get_more_tries_but_must_pass():
    world = world_of(step("a", max_retries=0))
    world.commands["check.sh"] = lambda call: Reply(outcome="failed", is_quarantined=True)
    assert (len(world.run().of("check")), world.states) == (QUARANTINE_RUNS, {"a": "needs_human"})


def test_writers_overlapping_owns_and_hub_steps():
    assert world_of(*(step(name) for name in "abcdef")).run().most_active == 4
    world = world_of(
        step("a"),
        step("b", owns=("a.py", "b.py")),
        step("c"),
        step("hub"),
        step("d"),
        step("scout", owns=()),
        profile=Profile(check="true", hub=("hub.py",)),
    )
    assert [name for name, state in world.states.items() if state == "running"] == ["a", "c", "scout"]
    world.run(until=lambda: world.states["hub"] == "running")
    assert [name for name, state in world.states.items() if state in ("running", "checking")] == ["hub"]
    assert world.run().job.state == "ready"


def test_a_train_checks_three_candidates_at_once_and_a_red_one_drops_out():
    world = world_of(*(step(name) for name in "abcde"), settings=Settings(writers=5))
    world.agents["c"] = lambda call: Reply(files={"c.py": "fits" if call.number else "alone"})
    world.commands["check.sh"] = lambda call: not ("b.py" in call.tree and call.tree.get("c.py") == "alone")
    world.run(but=lambda action: stage_of(action) == "train")
    assert [step_of(one) for one in world.open("train")] == list("bcde")[: merge_queue.CANDIDATES_MAX]
    assert [set(world.commits[one.commit][0]) - set(BASE) for one in world.open("train")] == [
        {f"{name}.py" for name in "abcd"[:end]} for end in (2, 3, 4)
    ]
    world.run(but=lambda action: step_of(action) == "b")
    assert ([one.step for one in world.job.landings], world.job.steps["d"].attempt) == (["a"], 1)
    assert [one.step for one in world.run().job.landings] == list("abdec")
    assert {name: one.attempt for name, one in world.job.steps.items() if one.attempt > 1} == {"c": 2}


def changing_a_test(owns="tests/old.py", **options):
    world = world_of(step("a", owns=("a.py", owns)), base=BASE | {"tests/old.py": "strict"}, **options)
    world.agents["a"] = lambda call: Reply(files={"a.py": "new", "tests/old.py": "new"})
    world.commands["check.sh"] = lambda call: "a.py" not in call.tree or call.tree["tests/old.py"] != "strict"
    return world.run()


@pytest.mark.parametrize("options", [{"owns": "tests/**"}, {"owns": "tests"}, {"settings": Settings(yes=True)}])
def test_a_changed_test_that_no_person_saw_named_must_pass_in_the_lines_version_too(options):
    world = changing_a_test(**options)
    assert "tests/old.py" in world.asks[0].title
    assert "a.py" not in world.tree
    assert world.answer("accept").run().job.state == "ready"


def test_the_approval_of_a_plan_covers_the_tests_that_it_names_and_they_are_shown_with_the_result():
    world = changing_a_test()
    assert (world.job.state, world.of("ask")) == ("ready", [])
    assert world.json()["cautions"] == ["Changes in existing test files, apart from new tests:", "  tests/old.py:"]


def slow_test_broken_by(guilty, count=4, **options):
    names = [f"s{number}" for number in range(1, count + 1)]
    world = world_of(
        *(step(name, after=tuple(names[:place][-1:])) for place, name in enumerate(names)), profile=AFFECTED, **options
    )
    world.commands["pick"] = lambda call: True
    world.commands["--all"] = lambda call: (
        call.tree.get(f"{guilty}.py") != f"by {guilty}"
        or Reply(outcome="failed", tail="slow: timeout", tests=("test_slow",))
    )
    return world


@pytest.mark.parametrize(
    ("count", "guilty", "machines"), [(4, "s3", 3), (1, "s1", 1), (9, "s1", 1), (9, "s9", 2), (20, "s7", 3)]
)
def test_a_red_full_check_is_bisected_and_the_fix_step_names_the_merge(count, guilty, machines):
    world = slow_test_broken_by(guilty, count, settings=Settings(rest_s=10**6), restarts=False)
    world.send(Conditions(machines=machines))
    world.run(until=lambda: world.open("bisect"))
    assert len(world.open("bisect")) == machines
    with pytest.raises(Refused):
        world.order("accept")
    fix = world.run().job.steps[f"fix-{guilty}"].plan
    assert (f"`{guilty}`" in fix.prompt, "test_slow" in fix.prompt, fix.owns) == (True, True, (f"{guilty}.py",))
    assert (world.job.state, world.of("full")[-1].commit) == ("ready", world.line)


def test_the_full_check_runs_when_the_line_rests():
    world = world_of(step("a"), step("b"), profile=AFFECTED)
    world.run(until=lambda: world.states["a"] == "done", but=lambda action: step_of(action) == "b")
    assert (world.of("full"), engine.wake_at(world.job)) == ([], world.now + 120)
    assert len(world.run(but=lambda action: step_of(action) == "b").of("full")) == 1
    assert len(world.run().of("full")) == 2


@pytest.mark.parametrize(("word", "state"), [("accept", "ready"), ("cancel", "failed")])
def test_a_check_that_was_red_before_the_job_goes_to_a_person(word, state):
    world = slow_test_broken_by("s1", 2)
    world.commands["--all"] = lambda call: False
    assert "without any step" in world.run().item
    assert world.answer(word).run().job.state == state
    assert (engine.refusal(world.job, "accept") is None) == (state == "ready")


def test_a_line_that_fix_steps_do_not_make_green_goes_to_a_person():
    world = slow_test_broken_by("s1", 1)
    world.agents["/write"] = lambda call: Reply(files={"*": f"by {call.action.step}"})
    world.commands["--all"] = lambda call: stage_of(call.action) not in ("full", "bisect") or "s1.py" not in call.tree
    assert (list(world.run().states), world.job.fixes, len(world.asks)) == (
        ["s1", "fix-s1", "fix-s1-2"],
        full_check.FIXES_MAX,
        1,
    )
    assert world.answer("accept").run().job.state == "ready"


def test_a_step_whose_change_is_on_the_line_already_adds_no_merge():
    world = world_of(step("a"), step("b", owns=("a.py",), max_retries=0), profile=AFFECTED)
    world.agents["/write"] = lambda call: Reply(files={"a.py": "same"})
    world.agents["reviewer"] = lambda call: verdict(BUG) if call.action.step == "a" else verdict()
    world.run().order("override", "a").run()
    assert (world.job.state, [one.step for one in world.job.landings]) == ("ready", ["b"])


def test_a_red_check_that_a_person_accepted_is_not_asked_about_again():
    world = world_of(step("a", max_retries=0))
    world.commands["check.sh"] = lambda call: False
    assert world.run().answer("accept").run().job.state == "ready"


def test_words_that_come_while_a_letter_is_asked_for_are_told_once():
    world = world_of(step("a"))
    world.agents["a"] = lambda call: always_new(call) if call.number else Reply(files={"a.py": "x"}, letters={})
    world.run(until=lambda: len(world.of("write")) == 2).order("say", "a", text="Mind the gap.").run()
    assert (["Mind the gap." in prompt_of(one) for one in world.of("write")], world.job.state) == (
        [False, False, True],
        "ready",
    )


def test_the_state_stays_small_whatever_agents_say_and_however_often_a_person_retries():
    world = world_of(step("a"), restarts=False)
    world.agents["a"] = lambda call: Reply(files={"a.py": str(call.number)}, message="x" * 60_000)
    world.agents["reviewer"] = lambda call: verdict(
        *(BUG | {"text": f"{number} " + "y" * 4000} for number in range(40))
    )
    for _ in range(60):
        world.run().answer("retry")
    assert (len(world.job.steps["a"].findings), len(world.job.log)) == (review.FINDINGS_MAX, LOG_MAX)
    assert len(msgspec.json.encode(world.job)) < 100_000


def test_a_review_has_money_although_the_writer_spent_all_of_its_own():
    world = world_of(step("a"), step("b"), budget_usd=2.5)
    world.agents["/write"] = lambda call: Reply(files={"*": "x"}, cost_usd=call.action.budget_usd)
    world.agents["reviewer"] = lambda call: replace_cost(verdict(), call.action.budget_usd)
    assert (world.run().job.state, world.job.cost_usd) == ("ready", 2.5)


def replace_cost(reply, cost_usd):
    reply.cost_usd = cost_usd
    return reply


def shell(command, cwd):
    return subprocess.run(["/bin/sh", "-c", command], cwd=cwd, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("template", "passes"),
    [
        ("echo ran {test}", True),
        ("echo 'ran {test}'", True),
        ('echo "ran {test}"', True),
        ("echo 0 tests", False),
        ("echo ran {test}; exit 3", False),
    ],
)
def test_a_test_passes_only_if_its_output_says_that_it_ran(template, passes, tmp_path):
    command = commands.one_test(Profile(test_one=template, test_passed="ran {test}"), "test_a[one *]")
    assert (shell(command, tmp_path).returncode == 0) == passes


@pytest.mark.parametrize(
    ("affected", "output"),
    [("sed 's/.*/echo \"tests of &\"/'", "tests of it's a.py\n"), ("true", "all\n"), ("echo true; exit 1", "all\n")],
)
def test_the_affected_tests_run_and_the_whole_check_if_none_are_named(affected, output, tmp_path):
    world = world_of(step("a", owns=("it's a.py",)), profile=Profile(check="echo all", affected=affected))
    world.run(until=lambda: world.of("check"))
    assert shell(world.of("check")[0].command, tmp_path).stdout == output
