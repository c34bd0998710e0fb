"""Planner, gates and lead from the command line, with real nodes and scripted agents."""

from __future__ import annotations

import pytest

from tests.fakes.agents import needs
from tests.process.jobs import PLANNER, WRITER, done, letter, open_job_fleet
from tests.process.nodes import until

pytestmark = needs("bwrap")

HEAD = 'decided = ["short lines"]\nout_of_scope = []\n'
LEAD = "You lead a job"


def task(name: str, *owns: str) -> str:
    return f'[[task]]\nid = "{name}"\nowns = {list(owns or [f"{name}.txt"])}\nbrief = "write {name}"\n'


@pytest.fixture(scope="module")
def module_fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("lead"), 2) as fleet:
        yield fleet


@pytest.fixture
def fleet(module_fleet):
    module_fleet.forget()
    for name in "bc":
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


def test_plan_only_asks_for_no_profile_and_prints_a_file_that_can_be_run(fleet):
    top = fleet.repository("bare", {"name.txt": "bare"})
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b") + task("c")))
    text = fleet.home.run("job", "start", "write b and c", "--plan-only", cwd=top, timeout_s=180).out
    fleet.home.run("job", "file", "check", "-", stdin=text, cwd=top)
    assert (len(fleet.prompts()), fleet.home.ask("job", "profile", "show", cwd=top)["state"]) == (1, "none")


@needs("claude", "codex")
def test_a_real_agent_plans_is_corrected_and_leads_in_one_conversation(tmp_path):
    with open_job_fleet(tmp_path, real=True) as fleet:
        fleet.home.run("job", "profile", "edit", "check", "true", "--anyway", cwd=fleet.shop)
        fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("b", "../b.txt")), letter("plan.toml", HEAD + task("b")))
        fleet.on(WRITER).play(
            letter("done.json", {"blocked": "question", "text": "which letter?"}), f"WRITE b.txt b\n{done()}"
        )
        answer = letter("decisions.json", {"decisions": [{"do": "retry", "step": "b", "text": "the second"}]})
        fleet.on(LEAD).play(f'DO cat "$HOME/status.json"\n{answer}')
        job = fleet.home.ask("job", "start", "write b", "--lead", "codex", "--detach", cwd=fleet.shop)["job"]
        shown = fleet.wait(job, time_s=600)
        assert (shown["state"], len(shown["handled"]), shown["untrusted"]) == ("ready", 1, None)
        _, told, led = turns = fleet.prompts(PLANNER)
        assert {(turn.agent, turn.conversation) for turn in turns} == {("codex", told.conversation)}
        assert "not a path inside the repository" in told.text
        assert "which letter?" in led.results[0]
