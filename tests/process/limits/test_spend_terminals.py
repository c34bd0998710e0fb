"""The use of a real agent in a sandboxed terminal."""

from __future__ import annotations

from tests.process.nodes import until
from tests.process.terminals import ask, new, power_off, row_of
from tests.process.terminals import test_terminals_agents as terminals
from tests.process.terminals.test_terminals_agents import scene  # noqa: F401

pytestmark = [terminals.needs_sandbox, *terminals.pytestmark]


def test_an_agent_in_a_sandbox_outlasts_a_power_cut_and_counts_once_also_after_its_removal(scene):  # noqa: F811
    laptop, mini, _, shop = scene
    terminal = new(laptop, "mini", "--agent", "claude", "--prompt", "Work.\nSAY in the sandbox", cwd=shop)
    terminals.reaches(laptop, mini, terminal, "your_turn", last_words="in the sandbox")
    (row,) = until("it counts", lambda: ask(laptop, "spend")["rows"])
    assert (row["key"], row["usd"] > 0) == ("shop", True)
    (listed,) = until("its row has the cost", lambda: [one for one in ask(laptop, "fleet") if one["cost_usd"]])
    assert (listed["terminal"], listed["model"][:6], listed["tokens"]["output"] > 0) == (terminal, "claude", True)
    until("its reply is written", lambda: ask(mini, "session.show", session=listed["session"])["turns"] >= 2)
    mini.kill()
    power_off(mini)
    mini.up()
    after = until(
        "it has ended", lambda: (one := row_of(laptop, terminal))["status"] == "ended" and one["title"] and one
    )
    assert (after["session"], after["cost_usd"], after["title"]) == (
        listed["session"],
        listed["cost_usd"],
        listed["title"],
    )
    assert [one["terminal"] for one in ask(mini, "fleet", all=True)] == [terminal]
    assert "restart" in [one["do"] for one in after["actions"]]
    assert [hit["session"] for hit in laptop.ask("session", "search", "sandbox")["hits"]] == [listed["session"]]
    assert ask(mini, "spend")["tokens"] == row["tokens"]
    for node in (laptop, mini):
        exported = node.run("session", "export", listed["session"])
        assert exported.out.count("in the sandbox") >= 2
        assert "only the latest prompts" not in exported.err
    recorded = laptop.ask("session", "record", listed["session"], str(shop / "demo.svg"))
    assert (recorded["highlights"], recorded["hooks_only"]) == (2, False)
    ask(laptop, "terminal.remove", terminal=terminal)
    assert ask(mini, "spend")["total_usd"] >= row["usd"]
