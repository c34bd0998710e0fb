"""The use of a real agent in a sandboxed terminal."""

from __future__ import annotations

from tests.process.nodes import until
from tests.process.terminals import ask, new
from tests.process.terminals import test_terminals_agents as terminals
from tests.process.terminals.test_terminals_agents import scene  # noqa: F401

pytestmark = [terminals.needs_sandbox, *terminals.pytestmark]


def test_an_agent_in_a_sandbox_counts_also_after_its_terminal_is_removed(scene):  # noqa: F811
    laptop, mini, _, shop = scene
    terminal = new(laptop, "mini", "--agent", "claude", "--prompt", "Work.\nSAY in the sandbox", cwd=shop)
    terminals.reaches(laptop, mini, terminal, "your_turn", last_words="in the sandbox")
    (row,) = until("it counts", lambda: ask(laptop, "spend")["rows"])
    assert (row["key"], row["usd"] > 0) == ("shop", True)
    (listed,) = until("its row has the cost", lambda: [one for one in ask(laptop, "fleet") if one["cost_usd"]])
    assert (listed["terminal"], listed["model"][:6], listed["tokens"]["output"] > 0) == (terminal, "claude", True)
    for node in (laptop, mini):
        exported = node.run("session", "export", listed["session"])
        assert exported.out.count("in the sandbox") >= 2
        assert "only the latest prompts" in exported.err
    recorded = laptop.ask("session", "record", listed["session"], str(shop / "demo.svg"))
    assert (recorded["highlights"], recorded["hooks_only"]) == (2, True)
    ask(laptop, "terminal.rm", terminal=terminal)
    assert ask(mini, "spend")["total_usd"] >= row["usd"]
