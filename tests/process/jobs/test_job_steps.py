"""The steps of jobs on real nodes: verifiers, the ladder, money, proof, review, conflicts and the bisect."""

import os

import pytest

from tests.process.jobs import KINDS, REVIEWER, VERIFIER, WRITER, done, of_kind, open_job_fleet, verdict
from tests.process.nodes import git, until

RUN_ALL = '#!/bin/sh\nfor one in tests/*.sh; do sh "$one" || { echo "FAILED $one"; exit 1; }; done\n'
FILES = {"check.sh": RUN_ALL, "tests/old.sh": "test ! -e broken\n"}


@pytest.fixture(scope="module", params=KINDS)
def shared(request, tmp_path_factory):
    # The distiller runs after its job, so it would appear among the next test's agents.
    folder = tmp_path_factory.mktemp("steps")
    with open_job_fleet(folder, **of_kind(request.param, 2), settings="hive.distil = false") as fleet:
        yield fleet


@pytest.fixture
def fleet(shared):
    shared.forget()
    return shared


def task(name, prompt, *lines):
    return f"[[task]]\nname = '{name}'\nprompt = '''\n{prompt}\n'''\n" + "".join(f"{line}\n" for line in lines)


def planned(fleet, *tasks, top=None, **profile):
    """Run a plan with a goal in a repository of its own; returns the job at rest, and the repository."""
    top = top or fleet.repository(f"r{os.urandom(3).hex()}", FILES)
    table = "".join(f"{key} = '''{value}'''\n" for key, value in ({"check": "./check.sh"} | profile).items())
    job = fleet.start(f'goal = "a goal"\ndecided = []\nout_of_scope = []\n[profile]\n{table}{"".join(tasks)}', cwd=top)
    if fleet.wait(job)["gate"]:
        fleet.home.ask("job", "approve", job)
    return fleet.wait(job), top


def states(job):
    return {one["step"]: one["state"] for one in job["steps"]}


def verdicts(job):
    return [(one["kind"], one["verdict"]) for one in job["steps"][0]["checks"]]


def test_an_agent_that_changes_nothing_is_never_done_with_red_before(fleet):
    job = fleet.run(task("idle", "SAY all done", "[[task.verify]]", 'run = "test -f out.txt"', "red_before = true"))
    assert (states(job), job["needs_person"]) == ({"idle": "needs_human"}, True)
    assert verdicts(job) == [("red_before", "pass"), ("run", "fail")] * 2
    assert fleet.home.ask("job", "cancel", job["job"])["state"] == "cancelled"


def test_a_verifier_that_says_looks_fine_fails_and_is_quoted(fleet):
    fleet.on(VERIFIER).play("SAY looks fine", "SAY PASS")
    job = fleet.run(task("a", "WRITE a.txt one", "[[task.verify]]", 'agent = "Find a fault."'))
    assert (job["state"], verdicts(job)) == ("ready", [("agent", "fail"), ("agent", "pass")])
    second = fleet.prompts(WRITER)[1]
    assert (second.is_continued, "looks fine" in second.text) == (True, True)


def test_the_same_failure_twice_is_answered_from_another_machine(fleet):
    job = fleet.run(task("a", "WRITE a.txt wrong", "[[task.verify]]", 'run = "grep -q right a.txt"'))
    assert (states(job), job["steps"][0]["attempt"]) == ({"a": "needs_human"}, 2)
    other, (item,) = fleet.nodes[-1], job["inbox"]
    until("the item is on the other machine", lambda: item in other.run("inbox", "--json").out)
    other.ask("inbox", "answer", item, "WRITE a.txt right")
    assert fleet.wait(job["job"], "ready")["steps"][0]["attempt"] == 3
    assert "WRITE a.txt right" in fleet.prompts(WRITER)[-1].text


def test_under_a_hold_a_working_agent_ends_and_none_starts(fleet):
    job = fleet.start(task("a", "HOLD before\nWRITE a.txt a") + task("b", "WRITE b.txt b", "after = ['a']"))
    until("the first step runs", lambda: "before" in fleet.holding, 180)
    fleet.nodes[-1].ask("fleet", "hold")
    try:
        fleet.release("before")
        until("it is merged", lambda: states(fleet.show(job))["a"] == "done", 180)
        assert (fleet.wait(job, "held")["steps"][1]["task"], len(fleet.prompts())) == (None, 1)
    finally:
        fleet.nodes[-1].ask("fleet", "release")
    assert states(fleet.wait(job, "ready")) == {"a": "done", "b": "done"}


def test_the_second_step_waits_for_the_money_of_the_first(fleet):
    steps = task("a", "HOLD money\nWRITE a.txt a", "budget_usd = 0.6") + task("b", "WRITE b.txt b", "budget_usd = 0.6")
    job = fleet.start(steps, "--budget-usd", "1.00")
    until("the first step runs", lambda: "money" in fleet.holding)
    assert [(one["state"], one["task"] is None) for one in fleet.show(job)["steps"]] == [
        ("running", False),
        ("ready", True),
    ]
    fleet.release("money")
    assert fleet.wait(job, "ready")["cost_usd"] <= 1


def test_a_conflict_goes_back_once_with_its_markers(fleet):
    fleet.on("Resolve the merge conflicts").play("DO grep -c '^<<<<<<<' same.txt\nWRITE same.txt both")
    job = fleet.run(task("a", "WRITE same.txt a") + task("b", "WRITE same.txt b"))
    assert (job["state"], [one["attempt"] for one in job["steps"]]) == ("ready", [1, 1])
    assert git(fleet.home, fleet.shop, "show", f"{job['line']}:same.txt").strip() == "both"
    assert fleet.prompts("Resolve the merge conflicts")[-1].results[0].strip() == "1"


def test_a_command_gets_an_earlier_steps_words_as_data_and_odd_names_are_merged(fleet):
    steps = task("a", "DO touch \"$(printf 'caf\\351')\"\nSAY it is $(touch canary); true")
    job = fleet.run(f"{steps}[[task]]\nname = 'b'\nrun = 'printf %s {{{{a.message}}}} > said.txt'\n")
    assert job["state"] == "ready"
    assert git(fleet.home, fleet.shop, "show", f"{job['line']}:said.txt").strip() == "it is $(touch canary); true"
    assert "canary" not in git(fleet.home, fleet.shop, "ls-tree", job["line"])


def test_a_step_is_proved_checked_and_reviewed_by_the_other_agent(fleet):
    script = "\n".join(
        (
            "WRITE tests/new.sh test -e a.py && echo ok new",
            "COMMIT test",
            "WRITE a.py code",
            "COMMIT code",
            done(test="tests/new.sh", red="HEAD~1"),
        )
    )
    job, _ = planned(
        fleet,
        task("a", script, 'owns = ["a.py", "tests/new.sh"]', 'test = "tdd"'),
        test_one="sh {test}",
        test_passed="ok new",
    )
    assert (job["state"], verdicts(job)) == ("ready", [(kind, "pass") for kind in ("red", "prove", "check", "review")])
    assert {fleet.prompts(WRITER)[0].agent, fleet.prompts(REVIEWER)[0].agent} == {"claude", "codex"}


def test_with_pair_the_other_agent_writes_the_test(fleet):
    fleet.on(WRITER).play(f"WRITE a.py code\n{done()}")
    fleet.on("Write only the tests").play(f"WRITE tests/new.sh test -e a.py\n{done(test='tests/new.sh')}")
    job, _ = planned(
        fleet, task("a", "Write a.", 'owns = ["a.py", "tests/new.sh"]', "pair = true"), test_one="sh {test}"
    )
    assert (job["state"], verdicts(job)[:2]) == ("ready", [("red", "pass"), ("prove", "pass")])
    assert sorted(one.agent for one in fleet.prompts(WRITER)) == ["claude", "codex"]


def test_a_check_that_fails_once_is_flaky(fleet):
    job, _ = planned(
        fleet,
        task("a", f"WRITE a.py code\n{done()}", 'owns = ["a.py"]', 'test = "check"'),
        check=f"test ! -e a.py || ! {fleet.first_time('flaky')}",
    )
    assert [job["state"], job["steps"][0]["attempt"], job["steps"][0]["flaky"]] == ["ready", 1, True]


def test_the_fix_step_names_the_third_of_four_merges(fleet):
    fleet.on(WRITER, "It passed before the step `s3`").play(f"DO rm broken\n{done()}")
    paths = {"s1": "one", "s2": "two", "s3": "broken", "s4": "four"}
    steps = [
        task(
            name, f"WRITE {path} x\n{done()}", f'owns = ["{path}"]', 'test = "check"', f"after = {list(paths)[:place]}"
        )
        for place, (name, path) in enumerate(paths.items())
    ]
    job, _ = planned(fleet, *steps, affected="echo true")
    assert (job["state"], states(job)) == ("ready", dict.fromkeys((*paths, "fix-s3"), "done"))


def test_a_reviewer_that_always_objects_ends_in_one_item(fleet):
    fleet.on(WRITER).play(f"DO echo x >> a.py\n{done()}")
    fleet.on(REVIEWER).play(verdict("changes", "no"))
    job, top = planned(fleet, task("a", "Write a.", 'owns = ["a.py"]', 'test = "check"'))
    assert (states(job), len(job["inbox"]), len(fleet.prompts(REVIEWER))) == ({"a": "needs_human"}, 1, 2)
    fleet.home.ask("job", "override", f"{job['job']}/a", "--reason", "it is right", cwd=top)
    fleet.wait(job["job"], "ready")


def test_a_loosened_test_waits_for_a_person_or_is_shown_if_the_approved_plan_names_it(fleet):
    script = f"WRITE broken x\nWRITE tests/old.sh true\n{done()}"
    job, _ = planned(fleet, task("a", script, 'owns = ["broken", "tests/**"]', 'test = "check"'))
    assert (states(job), job["line"]) == ({"a": "needs_human"}, job["base"]["commit"])
    fleet.home.ask("job", "cancel", job["job"])
    job, top = planned(fleet, task("a", script, 'owns = ["broken", "tests/old.sh"]', 'test = "check"'))
    lines = f"  tests/old.sh:\n    - {FILES['tests/old.sh'].strip()}\n    + true\n"
    for command in (("wait",), ("job", "accept")):
        assert lines in fleet.home.run(*command, job["job"], cwd=top).err


def test_a_struggling_step_gets_more_effort_and_then_the_fallback(fleet):
    top = fleet.repository("models", FILES)
    fleet.home.ask(
        "job", "models", "set", "writer.small", "claude:sonnet", "--fallback", "codex:gpt-5", "--repo", cwd=top
    )
    fleet.on(WRITER).play(f"WRITE broken x\n{done()}")
    job, _ = planned(fleet, task("a", "Write a.", 'owns = ["broken"]', 'test = "check"', 'size = "S"'), top=top)
    rungs = [(one.agent, one.effort == "high", one.is_continued) for one in fleet.prompts(WRITER)]
    assert rungs == [
        ("claude", False, False),
        ("claude", False, True),
        ("claude", True, False),
        ("codex", False, False),
    ]
    fleet.home.ask("job", "cancel", job["job"])


def test_without_a_named_fallback_the_model_stays(fleet):
    top = fleet.repository("stays", FILES | {"name.txt": "stays"})
    fleet.home.ask("job", "models", "set", "writer.small", "claude:sonnet", "--repo", cwd=top)
    fleet.on(WRITER).play(f"WRITE broken x\n{done()}")
    job, _ = planned(fleet, task("a", "Write a.", 'owns = ["broken"]', 'test = "check"', 'size = "S"'), top=top)
    turns = fleet.prompts(WRITER)
    assert (states(job), {(one.agent, one.model) for one in turns}, turns[-1].effort) == (
        {"a": "needs_human"},
        {("claude", turns[0].model)},
        "high",
    )
    fleet.home.ask("job", "cancel", job["job"])
