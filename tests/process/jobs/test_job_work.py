"""The choice of a job's agents on whole nodes, and the failover at a quota."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.jobs.steps import escalation
from tests.features.fleet import open_network
from tests.process import jobs
from tests.process.jobs import REVIEWER, WRITER, done, open_job_fleet


def test_the_agent_of_a_job_is_not_the_one_last_used(tmp_path: Path):
    with open_job_fleet(tmp_path, 2) as fleet:
        assert fleet.run('[[task]]\nname = "a"\nagent = "codex"\nprompt = "SAY done"\n')["state"] == "ready"
        said = fleet.home.run("delegate", "mini", "SAY done", cwd=fleet.shop).err
        assert "agent: claude (the default" in said
        assert "; to use another, add --agent" in said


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
