"""A person talks to a job: to its lead, and to the real agents of its steps."""

from __future__ import annotations

import json
from contextlib import chdir

import pytest

from tests.process.jobs import PLANNER, WRITER, letter, open_job_fleet
from tests.process.nodes import git, until
from tests.support.fakes import models
from tests.support.fakes.agents import needs
from tests.support.fakes.screens import Terminal

pytestmark = needs("bwrap")

LEAD = "You lead a job"


def plan(*tasks: str) -> str:
    return letter("plan.toml", "decided = []\nout_of_scope = []\n" + "".join(tasks))


def task(name: str, *more: str, brief: str = "write it") -> str:
    return f'[[task]]\nid = "{name}"\nowns = {[f"{name}.py", *more]}\nbrief = "{brief}"\ntest = "check"\n'


def typed(fleet, *words: str, dialog: tuple[str, str] | None = None, code: int = 0) -> str:
    with Terminal(fleet.home.words(*words), fleet.home.environ, columns=80) as screen:
        if dialog:
            screen.until(dialog[0])
            screen.say(dialog[1])
        assert screen.end() == code, screen.text
        return screen.text


@pytest.fixture(scope="module")
def module_fleet(tmp_path_factory):
    with open_job_fleet(tmp_path_factory.mktemp("mistakes")) as fleet:
        yield fleet


@pytest.fixture
def fleet(module_fleet):
    module_fleet.forget()
    return module_fleet


def test_a_plan_is_offered_to_run_and_a_message_waits_for_the_lead(fleet):
    top = fleet.repository("plans", {"name.txt": "plans"})
    fleet.home.run("job", "profile", "edit", "check", "true", "--anyway", cwd=top)
    fleet.on(PLANNER).play(plan(task("a"), task("b")))
    planned = fleet.home.ask("job", "start", "write a and b", "--plan-only", "--detach", cwd=top)["job"]
    fleet.wait(planned, "ready")
    assert "a job has finished its plan" in typed(fleet, "inbox")
    with chdir(top):
        assert "approve the plan (2 steps)" in typed(
            fleet, "job", "accept", planned, dialog=("Run the plan?", "\n"), code=5
        )

    job = fleet.call("job.list")["jobs"][0]["job"]
    fleet.on(WRITER).play("HOLD writers")
    fleet.on(LEAD).play("SAY Both are being written.")
    fleet.home.run("job", "approve", job)
    fleet.home.run("job", "cancel", f"{job}/b")
    assert "Both are being written." in typed(fleet, "say", job, "how is it going?")
    fleet.home.run("job", "cancel", job)


@needs("codex")
def test_words_reach_codex_on_the_jobs_own_machine(tmp_path):
    with open_job_fleet(tmp_path, agents=("codex",), real=True) as fleet:
        fleet.on(WRITER).play("HOLD thinking\nWRITE c.txt c\nWRITE e.txt e")
        job = fleet.start('[[task]]\nname = "a"\nprompt = "write files"\n')
        until("the model thinks", lambda: "thinking" in fleet.holding, 180)

        assert fleet.home.ask("say", f"{job}/a", "do not write c.txt")["at_next_call"]
        fleet.release("thinking")
        line = fleet.wait(job, "ready")["line"]

        assert git(fleet.home, fleet.shop, "ls-tree", "--name-only", line).split() == ["a.txt", "e.txt"]
        (turn,) = fleet.prompts(WRITER)
        assert "do not write c.txt" in turn.results[0]


@needs("claude")
def test_words_reach_claude_code_on_another_machine_before_any_call_of_its_next_reply(tmp_path, monkeypatch):
    def with_second_call(body, hold):
        """Make the reply that writes c.txt write d.txt too."""
        events = plain(body, hold)
        if "c.txt" in events[2]["delta"].get("partial_json", ""):
            second = json.dumps(events[1:4]).replace("c.txt", "d.txt").replace("toolu_", "toolu_2")
            events[4:4] = json.loads(second.replace('"index": 0', '"index": 1'))
        return events

    plain = models._messages
    monkeypatch.setattr(models, "_messages", with_second_call)
    with open_job_fleet(tmp_path, 2, agents=("claude",), real=True) as fleet:
        # The stand-in plays one step for each result, so the second call uses up the step `true`.
        fleet.on(WRITER).play("WRITE b.txt b\nHOLD thinking\nWRITE c.txt c\nDO true\nWRITE e.txt e")
        job = fleet.start('[[task]]\nname = "a"\nprompt = "write files"\non = "mini"\n')
        until("the model thinks", lambda: "thinking" in fleet.holding, 180)

        assert "before its next tool call" in fleet.home.run("say", f"{job}/a", "do not write c.txt").err
        fleet.release("thinking")
        line = fleet.wait(job, "ready")["line"]

        assert git(fleet.home, fleet.shop, "ls-tree", "--name-only", line).split() == ["a.txt", "b.txt", "e.txt"]
        (turn,) = fleet.prompts(WRITER)
        assert ["do not write c.txt" in result for result in turn.results] == [False, True, True, False]
