"""Moves and forks of the real Claude Code and Codex; each machine has a model of its own, so a request shows what has arrived."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.agents import needs
from tests.process.moves import Machine, files_of, linked, open_machines
from tests.process.nodes import git, until
from tests.process.terminals import ask, row_of

soak = pytest.mark.soak
CLAUDE, CODEX = (pytest.param(agent, marks=needs(agent, "tmux")) for agent in ("claude", "codex"))


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    with open_machines(tmp_path_factory.mktemp("move"), "laptop", "mini") as machines:
        yield machines


def begin(laptop: Machine, agent: str, *steps: str) -> tuple[Path, str, str]:
    """Open an agent in a new repository and give it a prompt; returns folder, terminal and session."""
    top = laptop.shop()
    laptop.agents._trust_folder(agent, top)
    terminal = ask(laptop.node, "terminal.new", agent=agent, cwd=str(top), name=top.parent.name, cols=160, rows=50)["terminal"]
    laptop.enter(terminal, agent, top)
    laptop.prompt(terminal, *steps)
    return top, terminal, until("the session is known", lambda: row_of(laptop.node, terminal).get("session"))


def in_order(text: str, *words: str) -> bool:
    return re.search(".*".join(words), text, re.S) is not None and all(text.count(f"SAY {word}") == 1 for word in words)


@pytest.mark.parametrize("agent", [CLAUDE, pytest.param("codex", marks=[soak, needs("codex", "tmux")])])
def test_terminals_done_3_there_and_back_with_uncommitted_work_and_a_broken_link(pair: list[Machine], agent: str):
    laptop, mini = pair
    top, terminal, session = begin(laptop, agent, f"HOLD turn-{agent}", f"SAY alpha{agent}")
    until("the session works", lambda: laptop.row(session).get("status") == "working")
    mini.fault.write_text("cut after store")
    moving = laptop.node.begin("move", session[:13], "mini")
    assert b"end of the session's turn" in moving.stderr.readline()
    assert row_of(laptop.node, terminal)["terminal_state"] == "running"
    laptop.agents.models.release(f"turn-{agent}")
    assert "the link to mini broke" in laptop.node.finish(moving, code=4).err
    assert (laptop.state(agent, session), mini.state(agent, session), mini.running(session)) == ("here", "stored", [])

    linked(*pair)
    moved = laptop.node.ask("move", session[:13], "mini")
    there = Path(moved["folder"])
    assert files_of(there) == files_of(top)
    for words in (("status", "--porcelain", "--branch"), ("log", "--format=%H")):
        assert git(mini.node, there, *words) == git(laptop.node, top, *words)
    assert agent == "codex" or mini.transcript(session).parent.name == re.sub(r"\W|_", "-", str(there))
    assert "moved to mini" in laptop.node.fault("restart", terminal, code=5)["message"]
    assert mini.enter(moved["terminal"], agent, there), "trust does not travel"
    mini.prompt(moved["terminal"], "DO pwd", f"SAY beta{agent}")
    mini.wait_said(moved["terminal"], f"beta{agent}")
    assert in_order(mini.request_with(f"beta{agent}"), f"alpha{agent}", f"beta{agent}")
    assert mini.agents.models.heard(f"{there}\n") or mini.agents.models.heard(str(there))
    until("only mini has it", lambda: [row["name"] for row in ask(laptop.node, "fleet", all=True) if row["session"] == session] == ["mini"])
    (there / "src/cart.py").write_text("a = 2\n")
    (there / "made.txt").write_text("on mini\n")
    (there / "new.sh").unlink()

    left = laptop.transcript(session).read_bytes()
    mini.fault.write_text("cut after mark")
    assert laptop.node.run("move", session[:13], "--back", code=None).code in (0, 4)
    assert not mini.fault.exists()
    until("the machines meet", lambda: (laptop.state(agent, session), mini.state(agent, session)) == ("here", "away"))
    assert files_of(top) == files_of(there)
    assert laptop.transcript(session).read_bytes().startswith(left)
    home = until("its terminal", lambda: next((row for row in ask(laptop.node, "fleet") if row["terminal_name"] == top.parent.name and row["name"] == "laptop"), {}))
    assert not laptop.enter(home["terminal"], agent, top)
    laptop.prompt(home["terminal"], f"SAY gamma{agent}")
    assert in_order(laptop.request_with(f"gamma{agent}"), f"alpha{agent}", f"beta{agent}", f"gamma{agent}")
    assert mini.running(session) == []
    ask(laptop.node, "terminal.rm", terminal=home["terminal"])
