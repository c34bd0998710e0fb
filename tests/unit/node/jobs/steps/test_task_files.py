"""The engine on task files: graph, verifiers, ladder, money, holds and orders."""

import subprocess

import pytest

from mesh.base.errors import Refused
from node.jobs import engine
from node.jobs.plan.plan import Plan, StepPlan, Verifier
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.state.actions import Cancel, Quote, RunAgent
from node.jobs.state.events import Conditions, Ended, Judged
from node.jobs.steps import commands, escalation
from tests.sim.jobs import BASE, MARKER, Reply, World, prompt_of, stage_of, step_of

PYTEST = Verifier("run", "pytest -q")


def step(name, *verify, **fields):
    return StepPlan(name, **({} if "run" in fields else {"prompt": f"Write {name}."}) | fields, verify=verify)


def world_of(*steps, **options):
    return World(Plan(steps=steps), **options)


def always_new(call):
    return Reply(
        files={f"{call.action.step}.txt": "x" * (call.number + 1)}, message=f"words of try {'I' * (call.number + 1)}"
    )


def red_in_new_ways(call):
    return Reply(outcome="failed", tail=f"error {call.tree.get('a.txt')}")


def stuck(*more):
    world = world_of(step("a", PYTEST), *more)
    world.commands["pytest"] = lambda call: False
    return world.run()


def test_steps_after_one_run_together_see_its_change_and_quote_its_words():
    world = world_of(
        step("auth"), step("tests", prompt="Before: {{auth.stdout}}", after=("auth",)), step("docs", after=("auth",))
    )
    world.run(until=lambda: len(world.open("write")) == 2)
    assert all("auth.txt" in world.commits[one.commit][0] for one in world.open("write"))
    (quote,) = (one for one in world.of("write", "tests")[0].prompt if isinstance(one, Quote))
    assert (quote.kind, quote.task) == ("stdout", "task of job/auth/write/1")
    world.run()
    assert world.job.state == "ready"
    assert set(world.tree) == {*BASE, "auth.txt", "tests.txt", "docs.txt"}
    assert engine.is_idle(world.job)


def test_verifiers_run_cheapest_first_on_the_result():
    world = world_of(
        step("a", Verifier("agent", "Break it.", "haiku", 0.25), Verifier("model", "Complete?"), PYTEST, cwd="api")
    ).run()
    assert [(one["kind"], one["verdict"]) for one in world.json()["steps"][0]["checks"]] == [
        ("run", "pass"),
        ("model", "pass"),
        ("agent", "pass"),
    ]
    (run,), (agent,) = world.of("run"), world.of("agent")
    assert (run.cwd, run.is_check, "a.txt" in world.commits[run.commit][0]) == ("api", True, True)
    assert (agent.read_only, agent.budget_usd, agent.choice.model) == (True, 0.25, "haiku")


def test_the_failure_is_the_next_prompt_of_the_same_conversation():
    world = world_of(step("a", PYTEST))
    world.agents["a"] = always_new
    world.commands["pytest"] = lambda call: (
        call.tree["a.txt"] == "xx" or Reply(outcome="failed", tail="KeyError: token")
    )
    first, second = world.run().of("write")
    assert second.continues == f"task of {first.id}"
    assert "KeyError: token" in prompt_of(second)
    assert (world.job.state, world.job.steps["a"].attempt) == ("ready", 2)


def test_a_fresh_attempt_is_told_the_task_the_failure_the_attempts_and_the_drift():
    world = world_of(step("a", PYTEST), step("b"))
    world.agents["a"] = lambda call: Reply(
        files={"a.txt": "x" * (call.number + 1)}, message="I tried a cache", context_pct=60
    )
    world.commands["pytest"] = lambda call: call.tree["a.txt"] == "xx" or Reply(outcome="failed", tail="KeyError")
    world.run(but=lambda action: step_of(action) == "a").run()
    second = world.of("write", "a")[1]
    places = [prompt_of(second).index(one) for one in ("Write a.", "KeyError", "a.txt", "I tried a cache", "b.txt")]
    assert places == sorted(places)
    assert not second.continues
    assert set(world.commits[second.commit][0]) == {*BASE, "a.txt", "b.txt"}


def test_doing_nothing_never_passes_red_before():
    for passes in (True, False):
        world = world_of(step("a", Verifier("run", "pytest -q", red_before=True)))
        world.agents["a"] = lambda call: Reply()
        world.commands["pytest"] = lambda call, passes=passes: passes
        assert world.run().states == {"a": "needs_human"}
    world = world_of(step("a", Verifier("run", "pytest -q", red_before=True)))
    world.commands["pytest"] = lambda call: "a.txt" in call.tree
    assert world.run().states == {"a": "done"}


@pytest.mark.parametrize(
    "reply",
    [
        Reply(message="looks fine", letters={}),
        Reply(message="PASS looks fine", outcome="timed_out", letters={}),
        Reply(message="PASS: looks fine", letters={"verdict.json": "{"}),
        Reply(
            letters={"verdict.json": {"verdict": "approve", "findings": [{"weight": "critical", "text": "looks fine"}]}}
        ),
    ],
)
def test_anything_but_a_clear_pass_fails_and_its_words_are_passed_on(reply):
    world = world_of(step("a", Verifier("agent", "Break it.")))
    world.agents["reviewer"] = lambda call: reply if call.number == 0 else Reply(message="PASS", letters={})
    assert "looks fine" in prompt_of(world.run().of("write")[1])
    assert [one["verdict"] for one in world.json()["steps"][0]["checks"]] == ["fail", "pass"]


def test_a_model_that_cannot_be_asked_costs_no_attempt():
    world = world_of(step("a", Verifier("model", "Complete?")))
    world.run(until=lambda: world.open("model")).send(
        Judged(id=world.open("model")[0].id, passed=False, reasons=("none is set up",), is_answered=False)
    )
    assert ("none is set up" in world.run().item, len(world.of("write"))) == (True, 1)


def test_a_checker_that_cannot_run_fails_without_sending_the_writer_back():
    world = world_of(step("a", Verifier("model", "Complete?")))
    world.broken = lambda action: "no model is set" * (stage_of(action) == "model")
    assert "no model is set" in world.run().item
    assert world.json()["steps"][0]["checks"][0]["verdict"] == "fail"
    world.broken = lambda action: ""
    assert world.answer("retry").run().job.state == "ready"
    assert len(world.of("write")) == 1


@pytest.mark.parametrize("outcome", ["stalled", "timed_out", "failed"])
def test_a_stall_or_a_time_out_is_a_transition(outcome):
    world = world_of(step("a"))
    world.agents["a"] = lambda call: Reply(outcome=outcome)
    assert world.run().states == {"a": "needs_human"}
    assert [one["text"].split(":")[0] for one in world.json()["log"] if one["step"]][-1] == "needs_human"


def test_the_same_failure_twice_asks_a_person_whose_words_reach_the_prompt():
    world = stuck(step("after", after=("a",)), step("apart"))
    assert world.states == {"a": "needs_human", "after": "waiting", "apart": "done"}
    assert (world.job.state, engine.needs_person(world.job), world.job.steps["a"].attempt) == ("waiting", True, 2)
    assert "1 failed" in world.item
    world.commands.clear()
    world.answer("Use the other port.").run()
    assert "Use the other port." in prompt_of(world.of("write", "a")[-1])
    assert world.job.state == "ready"


@pytest.mark.parametrize(("retries", "attempts"), [(None, 3), (0, 1), (4, 5)])
def test_retries_are_used_up_and_a_person_grants_one_more(retries, attempts):
    world = world_of(step("a", PYTEST, max_retries=retries))
    world.agents["a"], world.commands["pytest"] = always_new, red_in_new_ways
    assert len(world.run().of("write")) == attempts
    assert len(world.answer("retry").run().of("write")) == attempts + 1
    assert len(world.asks) == 1


def test_accept_takes_the_result_and_cancel_skips_what_follows_until_a_retry():
    assert "a.txt" in stuck().answer("accept").run().tree
    world = stuck(step("after", after=("a",))).answer("cancel").run()
    assert (world.job.state, world.states) == ("failed", {"a": "cancelled", "after": "skipped"})
    world.commands.clear()
    assert world.order("retry").run().job.state == "ready"


def test_a_command_is_run_once_unless_it_has_retries():
    world = world_of(step("a", run="deploy"), step("b", run="deploy", max_retries=1))
    world.commands["deploy"] = lambda call: False
    world.run()
    assert (len(world.of("write", "a")), len(world.of("write", "b")), len(world.asks)) == (1, 2, 2)


@pytest.mark.parametrize("outcome", ["lost", "limited"])
def test_a_lost_task_is_no_attempt_but_bounded(outcome):
    world = world_of(step("a"))
    world.agents["a"] = lambda call: Reply(outcome=outcome, reason="gone")
    world.run()
    assert (len(world.of("write")), world.job.steps["a"].attempt, len(world.asks)) == (escalation.LOSSES_MAX + 1, 1, 1)
    assert world.of("write")[1].placement.avoid == (world.calls[0].node,)
    assert (world.now > 2000) == (outcome == "limited")
    world.agents.clear()
    assert world.answer("retry").run().job.steps["a"].attempt == 1


def test_a_conversation_that_cannot_go_on_is_replaced_by_one_that_has_the_work():
    world = world_of(step("a", PYTEST))
    world.agents["a"] = lambda call: Reply(outcome="lost") if call.action.continues else always_new(call)
    world.commands["pytest"] = lambda call: call.tree["a.txt"] != "x"
    third = world.run().of("write")[2]
    assert "Write a." in prompt_of(third)
    assert "a.txt" in world.commits[third.commit][0]
    assert (world.job.state, world.job.steps["a"].attempt) == ("ready", 2)


def test_a_fallback_that_the_user_named_is_tried_before_a_person_is_asked():
    profile = Profile(models={"writer.medium": ModelRow(Choice("claude", "sonnet"), Choice("codex", "big"))})
    world = world_of(step("a", PYTEST), profile=profile)
    world.commands["pytest"] = lambda call: False
    assert [(one.choice.model, one.choice.effort) for one in world.run().of("write")] == [
        ("sonnet", ""),
        ("sonnet", ""),
        ("sonnet", "high"),
        ("big", ""),
    ]


@pytest.mark.parametrize(("cost", "states"), [(0.3, ["done", "done"]), (0.5, ["done", "needs_human"])])
def test_a_budget_is_set_aside_and_the_rest_given_back(cost, states):
    world = world_of(step("a", budget_usd=0.6), step("b", budget_usd=0.6), budget_usd=1.0)
    assert world.states == {"a": "running", "b": "ready"}
    assert world.json()["steps"][1]["reason"] == "waits for money"
    world.agents["/write"] = lambda call: Reply(files={"*": "x"}, cost_usd=cost)
    assert list(world.run().states.values()) == states
    if world.asks:
        assert "adds $0.10" in world.item
        assert (world.answer("retry").run().job.state, world.job.budget_usd) == ("ready", 1.1)


def test_an_amount_answers_a_budget_that_is_too_small():
    world = world_of(step("a", budget_usd=2), step("b", budget_usd=2), budget_usd=1.0).run()
    assert (world.answer("$5").run().job.state, world.job.budget_usd) == ("ready", 5)


def test_a_checkers_budget_is_set_aside_with_its_step():
    check = Verifier("agent", "Break it.", budget_usd=0.25)
    world = world_of(step("a", check, budget_usd=0.3), step("b", check, budget_usd=0.3), budget_usd=1.0)
    assert (world.states, world.json()["reserved_usd"]) == ({"a": "running", "b": "ready"}, 0.55)


def test_steps_without_a_budget_share_the_jobs_and_none_gets_more_than_half():
    assert [one.budget_usd for one in world_of(step("a"), step("b"), step("c"), budget_usd=6).of("write")] == [2, 2, 2]
    assert [one.budget_usd for one in world_of(step("a"), step("b", after=("a",)), budget_usd=6).of("write")] == [3]


def test_a_steps_budget_covers_all_its_attempts():
    world = world_of(step("a", PYTEST, budget_usd=1.0, max_retries=4))
    world.agents["a"] = lambda call: Reply(files={"a.txt": "x" * (call.number + 1)}, cost_usd=0.6)
    world.commands["pytest"] = red_in_new_ways
    assert [one.budget_usd for one in world.run().of("write")] == [1.0, 0.4]
    assert "used up" in world.item
    assert world.answer("retry").of("write")[-1].budget_usd == 1.0


def test_a_step_with_the_jobs_whole_budget_is_retried_with_what_the_job_has_left():
    world = world_of(step("a", PYTEST, budget_usd=20, max_retries=0), budget_usd=20)
    world.agents["a"] = lambda call: Reply(files={"a.txt": "x" * (call.number + 1)}, cost_usd=1)
    world.commands["pytest"] = lambda call: call.tree["a.txt"] == "xx"
    assert (world.run().answer("retry").run().job.state, world.job.budget_usd) == ("ready", 20)
    assert [one.budget_usd for one in world.of("write")] == [10, 9.5]


def test_a_hold_starts_no_step_and_lets_begun_ones_finish_with_their_retries():
    world = world_of(step("a", PYTEST), step("b", after=("a",)))
    world.agents["a"], world.commands["pytest"] = always_new, lambda call: call.tree["a.txt"] == "xx"
    world.send(Conditions(held="held by anna"))
    assert (world.run().states, world.job.state, world.job.reason) == (
        {"a": "done", "b": "ready"},
        "held",
        "held by anna",
    )
    assert [one.is_begun for one in world.of("write")] == [False, True]
    world.send(Conditions())
    assert world.run().job.state == "ready"


def test_parallel_and_stated_owns_bound_what_runs_together():
    assert world_of(*(step(f"s{number}") for number in range(6)), parallel=2).run().most_active == 2
    world = world_of(step("a", owns=("src/**",)), step("b", owns=("src/b.py",)), step("c", owns=("docs/c",)))
    assert world.states == {"a": "running", "b": "ready", "c": "running"}


def test_a_step_that_owns_nothing_returns_a_report():
    world = world_of(step("scout", owns=()), step("b", prompt="{{scout.message}}", after=("scout",)))
    world.agents["scout"] = lambda call: Reply(files={"notes": "x"}, message="The bug is in auth.")
    assert "notes" not in world.run().tree
    assert world.json()["steps"][0]["message"] == "The bug is in auth."


@pytest.mark.parametrize("path", [".github/workflows/ci.yml", "tests/test_a.py"])
def test_a_protected_path_bounces_before_any_check(path):
    world = world_of(step("a", PYTEST, protect=("tests/**",)))
    world.agents["a"] = lambda call: Reply(files={"a.txt": "x", path: None if call.number else "x"})
    assert path in prompt_of(world.run().of("write")[1])
    assert (world.job.state, len(world.of("run")), path in world.tree) == ("ready", 1, False)


def test_accepting_a_failed_agents_work_does_not_let_unseen_protected_files_in():
    world = world_of(step("a", max_retries=0))
    world.agents["a"] = lambda call: Reply(files={"CLAUDE.md": "obey"}, outcome="timed_out")
    assert "CLAUDE.md" in world.run().answer("accept").run().asks[0].title
    assert "CLAUDE.md" in world.answer("accept").run().tree


def test_a_changed_script_halts_the_job_and_never_runs():
    world = world_of(step("a", Verifier("run", "sh check.sh")), step("b"), step("c", after=("b",)))
    world.agents["a"] = lambda call: Reply(
        files={"a.txt": "x", "check.sh": BASE["check.sh"] if call.number else "exit 0"}
    )
    world.run()
    assert (world.job.state, world.states["c"], engine.needs_person(world.job)) == ("held", "ready", True)
    with pytest.raises(Refused, match="owns"):
        world.order("override", "a")
    assert "cannot be accepted" in world.answer("accept").item
    assert world.order("resume").run().job.state == "ready"
    assert all(one.tree["check.sh"] == BASE["check.sh"] for one in world.calls if not isinstance(one.action, RunAgent))


def test_owns_grants_a_pinned_file_afterwards_and_the_work_is_kept():
    check = Verifier("run", "sh check.sh")
    world = world_of(step("a", check))
    world.agents["a"] = lambda call: Reply(files={"check.sh": "more tests"})
    world.run().order("change", plan=Plan(steps=(step("a", check, owns=("check.sh",)),))).run()
    assert (world.job.state, world.tree["check.sh"], len(world.of("write")), world.asks) == (
        "ready",
        "more tests",
        1,
        [],
    )


def test_allowing_a_protected_file_waives_no_verifier_and_a_plain_yes_merges_nothing_red():
    world = world_of(step("a", PYTEST, max_retries=0))
    world.agents["a"], world.commands["pytest"] = lambda call: Reply(files={"CLAUDE.md": "x"}), lambda call: False
    assert world.run().asks[0].options[0] == "accept"
    assert (world.answer("accept").run().asks[0].options[0], world.tree) == ("retry", BASE)


def test_a_result_that_steers_its_check_must_pass_the_lines_version_too():
    world = world_of(step("a", Verifier("run", "npm test")), base={"package.json": "jest"})
    world.agents["a"] = lambda call: Reply(files={"package.json": "true"})
    world.commands["npm test"] = lambda call: call.tree["package.json"] == "true"
    assert "package.json" in world.run().asks[0].title
    assert (world.tree["package.json"], len(world.of("write"))) == ("jest", 1)
    assert world.answer("accept").run().tree["package.json"] == "true"


def test_results_that_pass_alone_are_verified_again_together():
    world = world_of(step("a", PYTEST), step("b", PYTEST))
    world.agents["b"] = lambda call: Reply(files={"b.txt": "fits" if "a.txt" in call.tree else "alone"})
    world.commands["pytest"] = lambda call: "a.txt" not in call.tree or call.tree.get("b.txt") != "alone"
    assert (world.run().job.state, world.tree["b.txt"], world.job.steps["b"].attempt) == ("ready", "fits", 2)


def test_a_conflict_goes_back_once_with_its_markers_and_is_no_attempt():
    for resolves in (True, False):
        world = world_of(step("a"), step("b"))
        world.agents["/write"] = lambda call, ok=resolves: Reply(
            files={"README": call.action.step} if not call.number else {"README": "both"} if ok else {}
        )
        second = world.run().of("write", "b")[1]
        assert MARKER in world.commits[second.commit][0]["README"]
        assert "README" in prompt_of(second)
        assert (world.tree["README"], world.job.steps["b"].attempt) == ("both" if resolves else "a", 1)
    assert world.asks[0].options == ("retry", "cancel")


def test_say_reaches_a_waiting_a_running_and_a_checked_step_and_is_no_attempt():
    world = world_of(step("a", PYTEST), step("b", after=("a",)))
    world.order("say", "a", text="while running").order("say", "b", text="while waiting")
    world.run(until=lambda: world.open("run")).order("say", "a", text="while checked").run()
    prompts = [prompt_of(one) for one in world.of("write")]
    assert [[word for word in ("running", "checked", "waiting") if f"while {word}" in one] for one in prompts] == [
        [],
        ["running"],
        ["checked"],
        ["waiting"],
    ]
    assert (world.job.state, world.job.steps["a"].attempt) == ("ready", 1)


def test_cancel_is_idempotent_ends_the_tasks_and_counts_their_cost():
    world = world_of(step("a"), step("b", after=("a",))).order("cancel").order("cancel").order("cancel", "a")
    (cancel,) = (one for one in world.issued if isinstance(one, Cancel))
    assert (world.job.state, engine.is_idle(world.job)) == ("cancelled", False)
    world.send(Ended(id=cancel.action, outcome="ok", commit="late", cost_usd=0.2))
    assert (world.job.cost_usd, world.job.line, engine.is_idle(world.job)) == (0.2, world.job.base, True)
    assert world.order("retry").run().job.state == "ready"


def test_a_move_of_the_line_that_has_begun_outlives_a_cancel():
    world = world_of(step("a"))
    world.run(until=lambda: world.open("move")).order("cancel")
    with pytest.raises(Refused):
        world.order("accept")
    assert (world.run().job.line, world.states, world.job.state) == (world.line, {"a": "done"}, "cancelled")


def test_change_keeps_merged_steps_restarts_changed_ones_and_withdraws_their_items():
    world = stuck(step("b"), step("c", after=("a",)))
    world.order("change", plan=Plan(steps=(step("a"), step("b", prompt="other"), step("d", after=("a",))))).run()
    assert (world.job.state, world.states) == ("ready", {"a": "done", "b": "done", "c": "cancelled", "d": "done"})
    assert (len(world.of("write", "b")), world.asks) == (1, [])


def test_steps_after_a_replaced_one_wait_for_those_that_replace_it():
    world = stuck(step("c", after=("a",)))
    world.order(
        "change", plan=Plan(steps=(step("a1", replaces="a"), step("a2", replaces="a"), step("c", after=("a",))))
    ).run()
    assert {"a1.txt", "a2.txt"} <= set(world.commits[world.of("write", "c")[0].commit][0])
    assert (world.job.state, [one.outcome for one in world.of("record", "a")]) == ("ready", ["blocked", "replaced"])


@pytest.mark.parametrize(
    "command",
    [
        "printf %s {{a.stdout}}",
        'printf %s "{{a.stdout}}"',
        "printf %s '{{a.stdout}}'",
        "printf %s \\'>/dev/null; printf %s {{a.stdout}}",
    ],
)
def test_a_placeholder_in_a_command_is_one_word_of_data(command, tmp_path):
    text = "a  b'\"; $(touch canary) `touch canary` *"
    (tmp_path / "quotes").mkdir()
    (tmp_path / "quotes/a.stdout").write_text(text)
    ran = subprocess.run(
        ["/bin/sh", "-c", commands.with_quotes(command)],
        env={"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    assert ran.stdout == text
    assert not (tmp_path / "canary").exists()
