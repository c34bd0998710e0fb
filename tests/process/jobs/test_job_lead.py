"""Planner, gates and lead from the command line, with real nodes and scripted agents."""

from __future__ import annotations

import pytest

from tests.fakes.agents import needs
from tests.process.jobs import KINDS, PLANNER, WRITER, done, letter, of_kind, open_job_fleet
from tests.process.nodes import until

pytestmark = needs("bwrap")

HEAD = 'decided = ["short lines"]\nout_of_scope = []\n'
LEAD = "You lead a job"


def task(name: str, *owns: str) -> str:
    return f'[[task]]\nid = "{name}"\nowns = {list(owns or [f"{name}.txt"])}\nbrief = "write {name}"\n'


@pytest.fixture(scope="module")
def module_fleet(request, tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("lead"), **of_kind(getattr(request, "param", "light"), 2)) as fleet:
        yield fleet


@pytest.fixture
def fleet(module_fleet):
    module_fleet.forget()
    for name in "bcd":
        module_fleet.on(WRITER, f"## Your step: {name}").play(f"WRITE {name}.txt {name}\n{done()}")
    return module_fleet


@pytest.fixture
def top(fleet, request):
    top = fleet.repository(request.node.name[5:40], {"name.txt": request.node.name})
    fleet.home.run("job", "profile", "edit", "check", "true", "--anyway", cwd=top)
    return top


def at_gate(fleet, job: str, kind: str, version: int = 1) -> dict:
    def look():
        shown = fleet.show(job)
        return (
            shown
            if shown["gate"] and shown["inbox"] and (shown["gate"]["kind"], shown["gate"]["version"]) == (kind, version)
            else None
        )

    return until(f"the gate {kind} is open", look, 180)


def test_a_gate_outlives_a_crash_and_takes_changes_and_an_edit_from_another_machine(fleet, top):
    home, mini = fleet.nodes
    huge = 'DO head -c 10000000 /dev/zero > "$HOME/plan.toml"'
    fleet.on(PLANNER).play(
        huge,
        letter("plan.toml", HEAD + task("b") + task("x")),
        letter("plan.toml", HEAD + task("b") + task("c", "c.txt", "AGENTS.md")),
    )
    assert "Decided for you" in home.run("job", "start", "write some files", cwd=top, code=5, timeout_s=180).err
    job = home.ask("job", "list")[0]["job"]
    first = at_gate(fleet, job, "plan")["gate"]
    assert "256 KiB" in fleet.prompts(PLANNER)[1].text
    home.kill()
    home.up()
    assert at_gate(fleet, job, "plan")["gate"] == first
    until("the link is back", lambda: mini.sees(home), 180)
    (item,) = at_gate(fleet, job, "plan")["inbox"]
    assert "it still waits" in home.ask("inbox", "answer", item, "changes")["note"]
    mini.run("job", "revise", "plan", job, "c in place of x")
    (item,) = at_gate(fleet, job, "plan", 2)["inbox"]
    shown = until(
        "mini has the new item", lambda: next((one for one in mini.ask("inbox") if one["id"] == item), None), 180
    )
    assert shown["command"].startswith(
        "Protected paths:\n  - AGENTS.md (protected) by c\nCommands:\n  - true\nMachines: "
    )
    assert [turn.is_continued for turn in fleet.prompts(PLANNER)] == [False, True, True]
    (mine := mini.user / "mine.toml").write_text(
        mini.run("job", "show", job, "--document", "plan").out.replace("write b", "write b my way")
    )
    mini.run("job", "revise", "edit", job, str(mine))
    at_gate(fleet, job, "plan", 3)
    assert not fleet.prompts(WRITER)
    mini.run("job", "approve", job)
    fleet.wait(job, "ready")
    assert fleet.prompts(WRITER, "write b my way")


@pytest.mark.parametrize("module_fleet", KINDS, indirect=True)
def test_no_agent_opens_a_gate_and_yes_leaves_a_full_one_shut(fleet, top):
    fleet.on("You explore a goal").play(letter("document.md", "a draft"))
    fleet.on("You compare drafts").play(letter("document.md", "Agreed: a file"))
    fleet.on("You write a specification").play(letter("document.md", "- R1: b.txt exists"))
    fleet.on("You read a design").play(letter("verdict.json", {"verdict": "approve"}))
    fleet.on(PLANNER).play(
        letter(
            "plan.toml", HEAD + 'requirement = [{ id = "R1", text = "b.txt exists" }]\n' + task("b") + 'covers = ["R1"]'
        )
    )
    job = fleet.home.ask("job", "start", "write b", "--design", "full", "--yes", "--detach", cwd=top)["job"]
    for kind in ("brainstorm", "spec", "plan"):
        (item,) = at_gate(fleet, job, kind)["inbox"]
        for words in (("job", "approve", job), ("allow", item)):
            assert fleet.home.fault(*words, code=5, cwd=top, CLAUDECODE="1")["reason"] == "agent_caller"
        assert not fleet.prompts(WRITER)
        fleet.home.run("job", "approve", job)
    fleet.wait(job, "ready")
    assert {turn.agent for turn in fleet.prompts("You explore a goal")} == {"claude", "codex"}
    assert fleet.prompts("You read a design")[0].agent != fleet.prompts(PLANNER)[0].agent


def test_a_lead_answers_a_worker_plans_more_and_is_replaced_when_full(fleet, top):
    home = fleet.home
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b")))
    fleet.on(WRITER, "## Your step: b").play(
        letter("done.json", {"blocked": "question", "text": "which letter?"}), f"WRITE b.txt b\n{done()}"
    )
    answer = letter(
        "decisions.json",
        {"decisions": [{"do": "retry", "step": "b", "text": "the second", "why": "it is in the goal"}]},
    )
    fleet.on(LEAD).play(f'DO cat "$HOME/status.json"\n{answer}\nSAY I told it')
    job = home.ask("job", "start", "write b", "--detach", cwd=top)["job"]
    fleet.wait(job, "ready")
    (turn,) = fleet.prompts(LEAD)
    assert turn.is_continued
    assert "which letter?" in turn.results[0]
    assert "the second" in fleet.prompts(WRITER)[-1].text
    assert [one["what"] for one in fleet.show(job)["handled"]] == ["retried b"]
    home.run("job", "accept", job, cwd=top)

    fleet.on("## The goal\n\nwrite c").play(letter("plan.toml", HEAD + task("c")) + "\nCONTEXT 85")
    following = home.ask("job", "start", "write c", "--after", job, "--detach", cwd=top)["job"]
    fleet.wait(following, "ready")
    assert fleet.prompts(PLANNER)[-1].conversation == turn.conversation
    fleet.on("## The goal of round 2").play(letter("plan.toml", HEAD + task("d")))
    home.run("job", "revise", "more", following, "write d")
    at_gate(fleet, following, "plan")
    assert not fleet.prompts(PLANNER)[-1].is_continued
    home.run("job", "approve", following)
    assert [one["state"] for one in fleet.wait(following, "ready")["steps"]] == ["done", "done"]


def test_parallel_work_is_proposed_and_gets_its_agents_only_after_a_yes(fleet, top):
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b") + task("c")))
    for name in "bc":
        fleet.on(WRITER, f"## Your step: {name}").play(f"HOLD d8-{name}\nWRITE {name}.txt {name}\n{done()}")
    job = fleet.home.ask("job", "start", "write b and c", "--detach", cwd=top)["job"]
    (item,) = at_gate(fleet, job, "plan")["inbox"]
    assert (len(fleet.prompts(PLANNER)), fleet.prompts(WRITER)) == (1, [])
    assert [task["step"] for task in fleet.tasks(job) if task["step"]] == []
    fleet.home.run("allow", item)
    until("both agents run", lambda: {"d8-b", "d8-c"} <= fleet.holding, 180)
    fleet.release("d8-b")
    fleet.release("d8-c")
    fleet.wait(job, "ready")


def test_plan_only_asks_for_no_profile_and_prints_a_file_that_can_be_run(fleet):
    top = fleet.repository("bare", {"name.txt": "bare"})
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b") + task("c")))
    text = fleet.home.run("job", "start", "write b and c", "--plan-only", cwd=top, timeout_s=180).out
    fleet.home.run("job", "file", "check", "-", stdin=text, cwd=top)
    assert (len(fleet.prompts()), fleet.home.ask("job", "profile", "show", cwd=top)["state"]) == (1, "none")


@needs("claude", "codex")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_real_agent_plans_is_corrected_and_leads_in_one_conversation(tmp_path, agent):
    with open_job_fleet(tmp_path, real=True) as fleet:
        fleet.home.run("job", "profile", "edit", "check", "true", "--anyway", cwd=fleet.shop)
        fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b", "../b.txt")), letter("plan.toml", HEAD + task("b")))
        fleet.on(WRITER).play(
            letter("done.json", {"blocked": "question", "text": "which letter?"}), f"WRITE b.txt b\n{done()}"
        )
        answer = letter("decisions.json", {"decisions": [{"do": "retry", "step": "b", "text": "the second"}]})
        fleet.on(LEAD).play(f'DO cat "$HOME/status.json"\n{answer}')
        job = fleet.home.ask("job", "start", "write b", "--lead", agent, "--detach", cwd=fleet.shop)["job"]
        shown = fleet.wait(job, time_s=600)
        assert (shown["state"], len(shown["handled"]), shown["untrusted"]) == ("ready", 1, None)
        _, told, led = turns = fleet.prompts(PLANNER)
        assert {(turn.agent, turn.conversation) for turn in turns} == {(agent, told.conversation)}
        assert "not a path inside the repository" in told.text
        assert "which letter?" in led.results[0]
