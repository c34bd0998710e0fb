"""The use of Claude Code and Codex themselves, against the stand-in for their models."""

from __future__ import annotations

from typing import Any

import pytest

from tests.process.nodes import Node, until
from tests.process.prompts import verb
from tests.process.tasks.test_agents import Scene, needs, scene  # noqa: F401


def used(node: Node) -> Any:
    return verb(node, "spend", by="model")


@pytest.mark.parametrize("agent", [pytest.param(name, marks=needs(name)) for name in ("claude", "codex")])
def test_a_real_agents_task_counts_while_it_runs_and_once_when_it_is_continued(scene: Scene, agent: str) -> None:  # noqa: F811
    laptop, mini, models, shop = scene
    before = used(laptop)
    task = laptop.ask(
        "delegate",
        "mini",
        "--agent",
        agent,
        *(("--allow", "Bash") if agent == "claude" else ()),
        "--detach",
        f"Work.\nDO true\nHOLD {agent}\nSAY done",
        cwd=shop,
    )["task"]
    until("the first reply counts", lambda: used(laptop)["tokens"] > before["tokens"], 30)
    until(
        "its row has a cost", lambda: [one for one in verb(laptop, "fleet") if one["task"] == task and one["cost_usd"]]
    )
    turns = verb(laptop, "session.turns", session=task)
    assert (turns[0]["parts"][0]["text"][-8:], turns[1]["state"]) == ("SAY done", "running")
    models.release(agent)
    laptop.run("wait", task)
    laptop.run("say", task, "SAY more")
    assert [hit["session"] for hit in laptop.ask("session", "search", f"HOLD {agent}")["hits"]] == [task]
    for node in (laptop, mini):
        assert node.ask("session", "show", task[:12], "--turns")[-1]["parts"][-1]["text"] == "done"
    tasks = [one for one in laptop.ask("task", "list") if one["agent"] == agent]
    tokens = sum(sum(one["tokens"].values()) for one in tasks)
    until("both count once", lambda: used(laptop)["tokens"] - before["tokens"] == tokens)
    # A machine announces its sums before its entries, which name the model.
    until("all use has a model", lambda: "unknown" not in {row["key"] for row in used(laptop)["rows"]})
    assert used(laptop)["tokens"] - before["tokens"] == tokens
    cost = sum(one["cost_usd"] for one in tasks)
    assert cost > 0
    until("their cost counts", lambda: used(laptop)["total_usd"] - before["total_usd"] == pytest.approx(cost, abs=5e-6))


@needs("claude")
def test_the_conversation_of_a_task_does_not_show_the_value_of_a_variable(scene: Scene) -> None:  # noqa: F811
    laptop, mini, _, shop = scene
    mini.run("config", "add", "tasks.env", "FRUIT")
    laptop.environ["FRUIT"] = "gooseberry"
    options = "--agent", "claude", "--allow", "Bash", "--env", "FRUIT", "--detach"
    task = laptop.ask("delegate", "mini", *options, "Peel.\nDO printenv FRUIT\nSAY done", cwd=shop)["task"]
    laptop.run("wait", task)
    assert any("gooseberry" in path.read_text() for path in mini.home.glob("tasks/*/conversation"))
    shown = laptop.run("session", "show", task, "--turns", "--json").out
    assert ("Peel." in shown, "gooseberry" in shown) == (True, False)
    # If the command counted, it would be quoted, since it is shorter than the prompt.
    (ranked,) = laptop.ask("session", "search", "printenv gooseberry")["ranked"]
    assert (ranked["role"], laptop.ask("session", "search", "gooseberry")["ranked"]) == ("user", [])
