"""The conversation of a task of the real Claude Code, against the stand-in for its model."""

from __future__ import annotations

from tests.process.tasks.test_agents import Scene, needs, scene  # noqa: F401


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
