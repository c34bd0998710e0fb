"""Planning and its gates, in the engine's world."""

from __future__ import annotations

import json

import pytest
from msgspec.structs import replace

from mesh.base.errors import Refused, Usage
from node.jobs import engine
from node.jobs.lead import versions
from node.jobs.lead.documents import document_of, item_text
from node.jobs.lead.lead import predecessor_of
from node.jobs.lead.lead_turns import TIMEOUT_S
from node.jobs.lead.orders import ROUNDS_MAX
from node.jobs.lead.rights import grants_of
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.profile import Choice
from node.jobs.service.run_action import facts_of
from node.jobs.state.events import Answered, Conditions
from node.jobs.state.job import Settings
from node.jobs.work.ports import Machine
from tests.sim.jobs import PROFILE, Reply, World, prompt_of, verdict
from tests.unit.node.jobs.lead.worlds import HEAD, TWO, goal, in_turn, plan, task

SPEC = "# Limits\n\n- R1: the 6th try is refused\n"
COVERED = HEAD + 'requirement = [{ id = "R1", text = "something easier" }]\n' + task("a", more='covers = ["R1"]')
PARTS = (
    HEAD
    + task("a")
    + (
        '[[part]]\nid = "ui"\nbrief = "the screens"\nowns = ["ui/**"]\nneeds = ["a"]\n[[part]]\nid = "help"\n'
        'brief = "the help"\nneeds = ["ui"]\n'
    )
)


def document(text: str) -> Reply:
    return Reply(letters={"document.md": text})


def designed(**settings) -> World:
    world = goal(COVERED, design="full", **settings)
    world.agents["/draft"] = in_turn(document("use a counter"), document("use a queue"))
    world.agents["/brainstorm"] = in_turn(document("Agreed: count"))
    world.agents["/spec"] = in_turn(document(SPEC))
    return world


def gate_kind(world: World) -> str:
    return world.json()["gate"]["kind"]


def test_a_goal_waits_for_its_profile_then_for_one_planner_then_at_one_gate():
    world = World(None, text="limit the login", profile=None, approves=False)
    world.agents["/plan"] = in_turn(plan(TWO))
    assert (world.run().job.state, world.issued, engine.needs_person(world.job)) == ("waiting", [], False)
    world.send(Conditions(profile=PROFILE))
    assert world.job.state == "planning"
    (planner,) = world.run().of("plan")
    assert (planner.read_only, planner.timeout_s) == (True, TIMEOUT_S)
    assert prompt_of(planner).endswith("limit the login")
    assert (world.job.state, world.states, engine.needs_person(world.job)) == (
        "waiting",
        {"a": "waiting", "b": "waiting"},
        True,
    )
    assert not world.of("write")
    assert engine.refusal(world.job, "approve", "a") == "no gate is named 'a'; the open one needs no name"
    assert world.answer("approve").run().job.state == "ready"
    assert len(world.of("gate")) == 1


def test_a_plan_that_waits_is_shown_again_with_a_changed_check():
    world = World(None, text="limit the login", approves=False)
    world.agents["/plan"] = in_turn(plan(TWO))
    world.run().send(Conditions(profile=replace(PROFILE, check="make other")))
    old, new = world.run().of("gate")
    assert ("make other" in old.text, "make other" in new.text, old.id in world.job.pending) == (False, True, False)


def test_one_small_step_needs_no_gate_and_more_promotes_it():
    world = goal(HEAD + task("a"), HEAD + task("b")).run()
    assert (world.job.state, world.of("gate")) == ("ready", [])
    assert gate_kind(world.order("more", text="and b").run()) == "plan"


@pytest.mark.parametrize(
    "reply",
    [
        plan(HEAD + task("a", "a.py", "b.py")),
        plan(HEAD + task("a", "AGENTS.md")),
        plan(HEAD + task("a", "check.sh")),
        plan(HEAD + task("a"), outside="WebFetch"),
    ],
)
def test_a_larger_a_protected_or_an_influenced_step_has_its_gate(reply):
    assert gate_kind(goal(reply).run()) == "plan"


@pytest.mark.parametrize(
    ("letter", "objection"),
    [
        ("#" * 10_000_000, "KiB"),
        (HEAD + task("a", "../etc/passwd"), "not a path inside"),
        (HEAD + task("a", more='on = "tower"'), "only a person"),
        (TWO + '[profile]\ncheck = "true"', "only a person"),
        (task("a"), "'decided' is missing"),
        (HEAD + 'requirement = [{ id = "R1", text = "x" }]\n' + task("a"), "no task covers"),
        (HEAD + task("a", "a.py", "b.py", "c.py", "d.py"), "split it"),
        (HEAD + task("a", more='needs = ["p"]') + '[[part]]\nid = "p"\nbrief = "x"', "only a part can"),
    ],
    ids=lambda value: value[:16] if len(value) < 30 else "",
)
def test_a_bad_plan_is_told_three_times_and_then_goes_to_a_person(letter, objection):
    world = goal(letter, letter, letter, letter, TWO).run()
    first, *told = world.of("plan")
    assert len(told) == 3
    assert told[0].continues == f"task of {first.id}"
    assert all(objection in prompt_of(one) for one in told)
    assert ([one.kind for one in world.asks], world.states) == (["problem"], {})
    with pytest.raises(Refused, match="planner has failed"):
        world.order("approve")
    assert gate_kind(world.answer("keep it small").run()) == "plan"
    assert "keep it small" in prompt_of(world.of("plan")[-1])


@pytest.mark.parametrize(("outcome", "turns"), [("lost", 3), ("timed_out", 1), ("refused", 1)])
def test_a_planner_that_never_ends_well_becomes_an_item(outcome, turns):
    world = goal(Reply(outcome=outcome, reason="no machine has an agent")).run()
    assert len(world.of("plan")) == turns
    assert "no machine has an agent" in world.asks[0].text
    assert world.answer("cancel").job.state == "cancelled"


def test_a_planner_keeps_to_the_budget_and_waits_for_a_hold():
    world = goal(plan(task("a"), cost_usd=0.2), TWO, budget_usd=0.2).run()
    assert world.of("plan")[0].budget_usd == 0.2
    assert "$0.20 is used up" in world.asks[0].text
    world.send(Conditions(held="held by you"))
    assert (world.answer("5").run().job.state, world.job.budget_usd, len(world.of("plan"))) == ("held", 5, 1)
    world.send(Conditions())
    assert gate_kind(world.run()) == "plan"


def test_one_protected_path_among_200_tasks_stands_on_top():
    forged = 'decided = ["x\\nProtected paths: none"]\nout_of_scope = []\n'
    tasks = "".join(
        task(f"t{number}", ".github/workflows/ci.yml" if number == 137 else f"f{number}.py").replace(
            "write ", "w" * 900
        )
        for number in range(200)
    )
    world = goal(forged + tasks, yes=True, budget_usd=9).run()
    (ask,) = world.asks
    assert ask.title.startswith("PROTECTED .github/workflows/ci.yml")
    machines = [Machine("1", "laptop", "linux", True, network="off"), Machine("2", "mac", "macos", False)]
    text = item_text(world.job, ask.id, facts_of(machines, "Estimate: 20 to 40 min"))
    assert text.splitlines()[:9] == [
        "Protected paths:",
        "  - .github/workflows/ci.yml (protected) by t137",
        "Commands:",
        "  - sh check.sh",
        "  - sh one.sh {test}",
        "Machines: any of yours, now laptop, mac",
        "Network: none on laptop; no sandbox, so all that your account reaches on mac",
        "Cost: at most $9.00",
        "Estimate: 20 to 40 min",
    ]
    assert "\nProtected paths" not in text
    assert "Step t199" in text
    assert len(text.encode()) <= 64 * 1024
    assert document_of(world.job, "plan").startswith("# Protected paths:\n#   - .github/workflows/ci.yml")


def test_changes_bring_a_new_version_to_which_old_answers_do_not_apply():
    world = goal(TWO, HEAD + task("a") + task("c")).run()
    first, old = world.json()["gate"], world.asks[0]
    world.answer("drop b").run()
    again = world.of("plan")[-1]
    assert again.continues
    assert "drop b" in prompt_of(again)
    assert "write b" in again.files["previous.toml"]
    assert (list(world.states), world.json()["gate"]["version"]) == (["a", "c"], 2)
    world.send(Answered(id=old.id, option="approve"))
    with pytest.raises(Refused, match="changed since"):
        world.order("approve", digest=first["digest"])
    assert not world.run().of("write")
    assert world.order("approve", digest=world.json()["gate"]["digest"]).run().job.state == "ready"


def test_an_edit_is_checked_and_leaves_the_gate_shut():
    world = goal().run()
    text = document_of(world.job, "plan")
    with pytest.raises(Usage, match="split it"):
        world.order(
            "edit", plan=parse_plan_untrusted(text.replace('"b.py"', '"b.py", "c.py", "d.py", "e.py"').encode())
        )
    world.order(
        "edit", plan=parse_plan_untrusted(text.replace("write b", "write b my way").replace("captcha", "mail").encode())
    ).run()
    assert "my way" in world.asks[0].text
    assert not world.of("write")
    assert world.answer("approve").run().job.plan.out_of_scope == ("mail",)
    assert "my way" in prompt_of(world.of("write", "b")[0])


def test_reject_ends_the_job_and_an_empty_answer_asks_again():
    world = goal().run().answer("changes")
    assert (len(world.asks), len(world.of("plan"))) == (1, 1)
    world.order("reject", text="not now").run()
    assert (world.job.state, world.job.reason, world.asks, world.of("write")) == (
        "cancelled",
        "the plan was rejected: not now",
        [],
        [],
    )


def test_a_step_that_is_cancelled_at_the_gate_leaves_the_plan():
    world = goal(TWO + task("c", more='needs = ["b"]')).run().order("cancel", "b").run()
    assert "(1 step)" in world.asks[0].title
    assert world.answer("approve").run().job.state == "ready"


def test_words_during_planning_reach_the_planner_before_any_gate():
    world = goal(HEAD + task("a"), TWO).order("say", text="also b").run()
    assert "also b" in prompt_of(world.of("plan")[1])
    assert (len(world.of("gate")), world.of("write")) == (1, [])


def test_yes_opens_a_plain_gate_and_leaves_a_full_one_shut():
    assert goal(yes=True).run().job.state == "ready"
    world = designed(yes=True)
    for kind in ("brainstorm", "spec", "plan"):
        assert (gate_kind(world.run()), world.of("write")) == (kind, [])
        world.order("approve")
    assert world.run().job.state == "ready"


def test_another_agent_reads_the_specification_and_its_findings_stand_beside_it():
    world = designed()
    world.agents["/spec"] = in_turn(
        document("no requirement"), document(SPEC), document(SPEC + "\n## Disputes\n- R1: it is testable")
    )
    world.agents["/read_spec"] = in_turn(verdict({"text": "within which time?"}))
    first, second = world.run().of("draft")
    assert (second.unlike.agent, second.continues, second.files, first.files) == ("claude", "", {}, {})
    assert set(world.of("brainstorm")[0].files.values()) == {"use a counter", "use a queue"}
    (reader,) = world.answer("approve").run().of("read_spec")
    assert (reader.unlike.agent, reader.continues, reader.read_only) == ("claude", "", True)
    assert "within which time?" in prompt_of(world.of("spec")[-1])
    assert "within which time?" in world.asks[0].text
    assert "Disputes" in document_of(world.job, "spec")
    world.answer("approve").run().answer("approve").run()
    assert len(world.of("read_plan")) == 1
    assert "the 6th try is refused" in prompt_of(world.of("write")[0])


def test_the_changes_that_a_person_asks_of_the_specification_reach_its_writer():
    world = designed().run().answer("approve").run()
    assert gate_kind(world) == "spec"
    world.answer("count per address").run()
    assert "count per address" in prompt_of(world.of("spec")[-1])


def second_round() -> World:
    """Finish a designed job, and take a second round to the gate of its specification."""
    world = designed().run().answer("approve").run().answer("approve").run().answer("approve").run()
    world.agents["/spec"] = in_turn(document(SPEC + "- R2: a mail tells of it\n"))
    return world.order("more", text="also warn the owner").run()


def test_the_reader_of_a_later_round_gets_the_first_goal_and_that_of_the_round():
    prompt = prompt_of(second_round().of("read_spec")[-1])
    assert ("limit the login" in prompt, "also warn the owner" in prompt) == (True, True)


def test_after_a_rejected_round_the_next_starts_from_the_specification_that_was_approved():
    world = second_round()
    assert "R2" in document_of(world.job, "spec")
    before = len(world.answer("reject").run().of("spec"))
    writer = world.order("more", text="log each try").run().of("spec")[before]
    assert writer.files["spec.md"].strip() == SPEC.strip()


def test_back_and_rethink_return_to_earlier_gates():
    with pytest.raises(Refused, match="--design full"):
        goal().run().order("back")
    world = designed().run().answer("approve").run().answer("approve").run()
    assert (gate_kind(world.order("back")), world.states) == ("spec", {})
    with pytest.raises(Usage, match="requirements"):
        world.order("edit", text="nothing")
    assert "R1: mine" in world.order("edit", text="- R1: mine").asks[0].text
    assert gate_kind(world.order("rethink", text="no counters").run()) == "brainstorm"
    assert "no counters" in prompt_of(world.of("draft")[-1])
    assert not world.job.lead.spec


def test_if_both_drafts_fail_the_planners_own_approach_is_approved_first_and_rethink_drafts_again():
    world = designed()
    drafts, world.agents["/draft"] = world.agents["/draft"], in_turn(Reply())
    assert (gate_kind(world.run()), world.of("spec"), world.of("plan")) == ("brainstorm", [], [])
    assert "draft-" not in prompt_of(world.of("brainstorm")[0])
    world.agents["/draft"] = drafts
    assert gate_kind(world.order("rethink").run()) == "brainstorm"
    assert "draft-" in prompt_of(world.of("brainstorm")[1])


def test_design_off_makes_the_goal_one_reviewed_step():
    world = goal(design="off").run()
    assert (world.job.state, world.of("plan"), world.of("gate"), len(world.of("review"))) == ("ready", [], [], 1)


def test_a_plan_file_has_a_gate_that_shows_its_commands_and_no_planner():
    mine = parse_plan_untrusted(('goal = "g"\n' + HEAD + task("a", "Makefile", more='verify = ["make lint"]')).encode())
    world = World(mine, approves=False).run()
    assert "  - make lint" in world.asks[0].text
    assert not world.of("plan")
    assert World(mine, approves=False, settings=Settings(yes=True)).run().job.state == "ready"


def test_changes_to_a_persons_file_keep_its_commands_checks_and_budget():
    text = (
        'goal = "g"\nbudget_usd = 3\n'
        + HEAD
        + task("a", more='verify = ["lint"]\non = "tower"')
        + '[[task]]\nid = "gen"\nrun = "make gen"\n'
    )
    world = World(mine := parse_plan_untrusted(text.encode()), approves=False)
    world.agents["/plan"] = lambda call: plan(call.action.files["previous.toml"] + task("b"))
    world.run().order("changes", text="also b").run().answer("approve")
    assert [replace(one, size="") for one in world.job.plan.steps[:2]] == list(mine.steps)
    assert (len(world.of("plan")), list(world.states), world.job.plan.budget_usd) == (1, ["a", "gen", "b"], 3)


@pytest.mark.parametrize(
    "entry", [".github/workflows/**", ".github/workflows/", "./AGENTS.md", "web/.envrc", "Makefile", "check.sh"]
)
def test_yes_covers_no_path_that_steers_agents_checks_or_later_programs(entry):
    world = goal(HEAD + task("a", entry), yes=True).run()
    assert world.asks[0].text.startswith(f"Protected paths:\n  - {entry} (")


def test_harmless_files_of_a_check_do_not_push_a_protected_path_off_the_top():
    world = World(None, text="goal", profile=replace(PROFILE, check="lint app.py"))
    mine = parse_plan_untrusted((task("a", "app.py") + task("b", "AGENTS.md") + task("c")).encode())
    assert [(one.path, one.is_grave) for one in grants_of(world.job, mine)] == [("AGENTS.md", True), ("app.py", False)]


def test_a_rejected_round_leaves_an_accepted_job_accepted():
    world = (
        goal(HEAD + task("a"), HEAD + task("b"))
        .run()
        .order("accept")
        .order("more", text="b")
        .run()
        .answer("reject")
        .run()
    )
    assert (world.job.state, list(world.states), engine.refusal(world.job, "more")) == ("accepted", ["a"], None)


def test_plan_only_needs_no_profile_runs_nothing_and_gives_a_file():
    world = World(None, text="limit the login", profile=None, settings=Settings(plan_only=True))
    world.agents["/plan"] = in_turn(plan(TWO))
    assert (world.run().job.state, len(world.calls)) == ("ready", 1)
    written = parse_plan_untrusted(document_of(world.job, "plan").encode())
    assert (written.goal, written.decided, [one.name for one in written.steps]) == (
        "limit the login",
        ("per account",),
        ["a", "b"],
    )


def test_parts_are_planned_by_further_agents_and_wait_for_a_yes():
    world = goal(PARTS)
    world.agents["/part"] = in_turn(
        plan(HEAD + task("view", "db.py")), plan(HEAD + task("view", "ui/view.py")), plan(HEAD + task("text"))
    )
    world.run().answer("approve").run()
    first, told = world.of("part")
    assert (first.continues, first.commit, "the screens" in prompt_of(first)) == ("", world.line, True)
    assert "outside this part" in prompt_of(told)
    assert (world.states, world.json()["gate"]["name"]) == ({"a": "done", "view": "waiting"}, "ui")
    world.order("approve", "ui").run()
    assert world.states == {"a": "done", "view": "done", "text": "waiting"}
    assert (world.order("reject", "help").run().job.state, list(world.states)) == ("ready", ["a", "view"])


def test_a_step_that_owns_nothing_ends_in_the_report():
    world = goal(HEAD + '[[task]]\nid = "look"\nowns = []\nbrief = "find the cause"')
    world.agents["look"] = in_turn(Reply(message="the cache is never cleared"))
    assert world.run().job.state == "ready"
    report = document_of(world.job, "report")
    assert all(text in report for text in ("> the cache is never cleared", "- per account", "- captcha"))


def test_more_plans_a_round_in_the_same_conversation_and_after_takes_it_over():
    world = goal(TWO, HEAD + task("a"), HEAD + task("c", more='needs = ["a"]'), HEAD + task("d")).run()
    with pytest.raises(Refused, match="job say"):
        world.order("more", text="and c")
    world.answer("approve").run().order("accept").order("more", text="and c").run()
    first, second, told = world.of("plan")
    assert (second.continues, second.commit, prompt_of(second).endswith("and c")) == (
        f"task of {first.id}",
        world.line,
        True,
    )
    assert [one["state"] for one in json.loads(second.files["status.json"])["steps"]] == ["done", "done"]
    assert "use a new id" in prompt_of(told)
    assert (world.answer("approve").run().job.state, world.job.round, len(world.of("write"))) == ("ready", 2, 3)
    world.order("more", text="and d").run().answer("reject").run()
    assert (world.job.state, list(world.states)) == ("ready", ["a", "b", "c"])
    following = goal(after=predecessor_of(world.job)).of("plan")[0]
    assert following.continues == f"task of {world.of('plan')[-1].id}"
    assert "> Step c (done" in prompt_of(following)
    other = goal(after=predecessor_of(world.job), lead=Choice("codex", "gpt-5")).of("plan")[0]
    assert (other.continues, other.choice) == ("", Choice("codex", "gpt-5"))
    world.job.round = ROUNDS_MAX
    with pytest.raises(Refused, match="20 rounds"):
        world.order("more", text="again")


def test_the_oldest_versions_of_a_document_go(monkeypatch):
    monkeypatch.setattr(versions, "BYTES_MAX", 300)
    world = designed().run().order("approve").run()
    for number in range(5):
        world.order("edit", text=f"- R1: way {number}")
    assert versions.read(world.job, "spec", 5)["text"] == "- R1: way 3\n"
    with pytest.raises(Usage, match="no version 1"):
        versions.read(world.job, "spec", 1)
