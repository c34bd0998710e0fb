"""The budgets and models that ``job stats`` proposes."""

from __future__ import annotations

from node.jobs.history.stats import summarize
from node.jobs.history.store import Row


def steps(model: str, costs: list[float | None], retried: int = 0, size: str = "S") -> list[Row]:
    return [
        Row(0, f"{model}{number}", "a", "merged", size, 1 + (number < retried), "n", "claude", model, 1, 1, cost, "")
        for number, cost in enumerate(costs)
    ]


def proposed(rows: list[Row]) -> list[str]:
    (found,) = summarize(rows, "machine", str)
    return [one["command"] for one in found["proposals"]]


def test_nothing_is_proposed_from_few_steps_or_for_a_task_file():
    assert proposed(steps("opus", [1] * 9)) == proposed(steps("opus", [1] * 20, size="file")) == []


def test_the_budget_leaves_out_the_dearest_tenth():
    assert proposed(steps("opus", [50, 0.55, *[0.1] * 8], size="hub")) == [
        "hivemesh job start GOAL --budget-usd 0.55",
        "hivemesh job models set writer.hard claude:opus",
    ]


def test_the_model_is_the_cheapest_of_those_that_rarely_need_a_second_try():
    rows = [
        *steps("opus", [2] * 10),
        *steps("sonnet", [1] * 10, retried=1),
        *steps("haiku", [0.1] * 10, retried=5),
        *steps("rare", [0.1] * 9),
        *steps("unpriced", [None] * 10),
    ]
    assert proposed(rows)[1] == "hivemesh job models set writer.small claude:sonnet"
