"""The use of a real agent's session that moves to another machine."""

from __future__ import annotations

from tests.process.nodes import until
from tests.process.terminals import ask
from tests.process.terminals import test_move_agents as moves
from tests.process.terminals.test_move_agents import pair  # noqa: F401

pytestmark = moves.needs("claude", "tmux")


def test_a_real_session_that_moves_counts_once(pair):  # noqa: F811
    laptop, mini = pair

    def used():
        return {row["key"]: row["tokens"] for row in ask(mini.node, "spend", by="node")["rows"]}

    _, terminal, session = moves.begin(laptop, "claude", "SAY alpha")
    laptop.wait_said(terminal, "alpha")
    moves.wait_written(laptop, session, "alpha")
    laptop.node.ask("session", "move", session[:13], "mini")
    until(
        "mini has read it",
        lambda: any(row["name"] == "mini" and row["tokens"]["output"] for row in ask(mini.node, "fleet", all=True)),
    )
    assert list(until("it counts", used)) == ["laptop"]
