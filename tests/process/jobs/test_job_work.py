"""The tasks of jobs on whole nodes: default settings, approval, verifiers, failover, and a machine with the released
version.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs.steps import escalation
from tests.fakes.chat_server import completion, open_chat_server, response
from tests.features.fleet import open_network
from tests.process import jobs
from tests.process.jobs import REVIEWER, VERIFIER, WRITER, done, open_job_fleet, verdict
from tests.process.nodes import git, until


def test_one_machine_with_default_settings_writes_verifies_and_shows_its_workers(tmp_path: Path):
    plan = """
        [[task]]
        name = "auth"
        prompt = "Add it."
        verify = [{ agent = "Find a way in.", model = "haiku", budget_usd = 0.25 }, { brain = "Is it there?" }]
    """
    with open_job_fleet(tmp_path, runs="ask") as fleet, open_chat_server() as server:
        server.raw = response(completion("PASS"))
        fleet.home.ask("config", "set", "brain.url", server.url)
        fleet.on(WRITER).play("WRITE auth.py open\nHOLD watch", "WRITE auth.py closed")
        fleet.on(VERIFIER).play(verdict("changes", "any token passes"), verdict("approve"))
        job = fleet.start(plan)
        until("the writer works", lambda: "watch" in fleet.holding)
        [task] = fleet.tasks(job)
        assert f"{job[:12]}/auth: claude" in fleet.home.run("task", "list").out
        until("its calls are shown", lambda: "auth.py" in "".join(fleet.home.run("logs", task["task"])[1:]))
        assert "job say" in fleet.home.fault("say", task["task"], "--detach", "stop", code=5)["hint"]
        assert "job retry" in fleet.home.fault("task", "retry", task["task"], code=5)["hint"]
        fleet.release("watch")
        shown = fleet.wait(job, "ready")
        assert git(fleet.home, fleet.shop, "show", f"{shown['line']}:auth.py") == "closed\n"
        assert [turn.model for turn in fleet.prompts(VERIFIER)] == ["haiku"] * 2
        assert "any token passes" in fleet.prompts(WRITER)[1].text
        assert "+closed" in server.requests[-1]
        assert fleet.home.ask("inbox") == []


def test_the_agent_of_a_job_is_not_the_one_last_used(tmp_path: Path):
    with open_job_fleet(tmp_path, 2) as fleet:
        assert fleet.run('[[task]]\nname = "a"\nagent = "codex"\nprompt = "SAY done"\n')["state"] == "ready"
        said = fleet.home.run("delegate", "mini", "SAY done", cwd=fleet.shop).err
        assert "agent: claude (the default" in said
        assert "; to use another, add --agent" in said


def test_a_second_machine_with_default_settings_asks_once_for_all_steps(tmp_path: Path):
    with open_job_fleet(tmp_path, 2, runs="ask") as fleet:
        job = fleet.start("".join(f'[[task]]\nname = "s{at}"\nrun = "true"\non = "mini"\n' for at in range(4)))
        [item] = until("mini asks", lambda: fleet.nodes[1].ask("inbox"))
        until(
            "the job says why it waits", lambda: "waits for approval on mini" in fleet.home.run("job", "show", job).out
        )
        fleet.nodes[1].ask("allow", item["id"])
        fleet.wait(job, "ready")
        assert sum(bool(task["answers"]) for task in fleet.tasks(job)) == 1


def test_a_step_at_its_quota_starts_on_the_fallback_and_its_reviewer_is_another_model(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The node is a thread of the test, so that the minute after a refusal can be shortened."""
    monkeypatch.setattr(jobs, "open_network", open_network)
    monkeypatch.setitem(escalation._PAUSE_S, "limited", 0.1)
    plan = (
        'goal = "g"\ndecided = []\nout_of_scope = []\n[[task]]\nid = "t1"\nowns = ["b.txt"]\nbrief = "Add b."\n'
        'test = "check"\n'
    )
    with open_job_fleet(tmp_path) as fleet:
        fleet.home.ask("job", "profile", "edit", "check", "true", "--anyway", cwd=fleet.shop)
        fleet.home.ask("job", "models", "set", "writer.small", "claude:opus", "--fallback", "codex:gpt-5.5")
        fleet.on(WRITER).play("QUOTA 100", f"WRITE b.txt b\n{done()}")
        job = fleet.start(plan)
        if fleet.wait(job)["gate"]:
            fleet.home.ask("job", "approve", job)
        [step] = fleet.wait(job, "ready")["steps"]
        assert [(turn.agent, turn.model) for turn in fleet.prompts(WRITER)] == [
            ("claude", "opus"),
            ("codex", "gpt-5.5"),
        ]
        assert [(turn.agent, turn.model) for turn in fleet.prompts(REVIEWER)] == [("codex", "gpt-6.2-astra")]
        assert step["attempt"] == 1, "a limit is no failed try"
        said = " ".join(fleet.home.run("job", "show", f"{job}/t1").out.split())
        assert "runs with its fallback codex:gpt-5.5" in said
        assert "with another model" in said
