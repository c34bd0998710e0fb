"""The choice of a step's agent."""

import pytest

from node.jobs.plan.plan import Plan, StepPlan
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.steps import models
from tests.sim.jobs import World

ROW = ModelRow(Choice("claude", "sonnet", "low"), Choice("codex", "big"))


@pytest.mark.parametrize(
    ("fields", "rungs"),
    [
        ({}, [Choice("claude", "sonnet", "low"), Choice("claude", "sonnet", "medium"), Choice("codex", "big")]),
        (
            {"effort": "high"},
            [Choice("claude", "sonnet", "high"), Choice("codex", "big"), Choice("codex", "big", "high")],
        ),
        ({"agent": "codex"}, [Choice("codex"), Choice("codex", "", "high"), Choice("codex", "", "high")]),
        ({"model": "opus"}, [Choice("", "opus"), Choice("", "opus", "high"), Choice("", "opus", "high")]),
    ],
)
def test_a_steps_own_words_win_over_the_table_and_no_unnamed_model_is_taken(fields, rungs):
    job = World(Plan(steps=(StepPlan("a", "Write a.", **fields),)), profile=Profile(models={"writer.medium": ROW})).job
    for rung in rungs:
        assert models.choice_of(job, job.steps["a"]) == rung
        models.strengthen(job, job.steps["a"])


def test_a_step_stays_on_the_fallback():
    job = World(Plan(steps=(StepPlan("a", "Write a."),)), profile=Profile(models={"writer.medium": ROW})).job
    for _ in range(5):
        models.strengthen(job, job.steps["a"])
    assert (models.choice_of(job, job.steps["a"]).model, models.fallback_of(job, job.steps["a"])) == ("big", None)
