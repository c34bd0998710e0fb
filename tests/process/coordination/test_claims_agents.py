"""Soft claims with the real agents."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fakes.agents import Agents, Terminal, needs
from tests.features.coordination.test_claims import claims, clone, events, project
from tests.process.coordination import Fleet, machines, open_fleet
from tests.process.nodes import until

pytestmark = needs("claude", "codex", "tmux")
EDITS = {"claude": ("--permission-mode", "acceptEdits"), "codex": ("--sandbox", "workspace-write")}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(
        tmp_path_factory.mktemp("claims"), *machines(3), real=True, settings="rules = ['deny path=\"secret.py\"']\n"
    ) as running:
        yield running


def holder(agents: Agents, agent: str, folder: Path, *, claims_it: bool = True) -> Terminal:
    """Start a session that has changed ``a.py`` and ended its turn; only a claim that it asks for then stops others."""
    terminal = agents.terminal(agent, folder, *EDITS[agent])
    asking = ['MCP claim_paths {"paths": ["a.py"], "minutes": 30}'] if claims_it else []
    terminal.prompt("READ a.py", "EDIT a.py one => first", *asking, "SAY edited")
    terminal.wait_said("edited")
    assert (folder / "a.py").read_text() == "first\n"
    return terminal


def test_a_second_claude_asks_and_names_the_first(fleet: Fleet) -> None:
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    first = holder(agents, "claude", shop := project(laptop))
    first.prompt('MCP claim_paths {"paths": ["src/app"], "minutes": 30}', "SAY claimed")
    first.wait_said("claimed")
    name = f"session {claims(laptop, shop)[0]['session'][:8]} on laptop"
    second = agents.terminal("claude", shop, *EDITS["claude"])
    second.prompt("READ b.py", "EDIT b.py one => second", "WRITE src/application second", "SAY passed")
    second.wait_said("passed")
    assert (shop / "b.py").read_text() == "second\n"
    assert (shop / "src/application").exists()
    for steps in (
        ("READ a.py", "EDIT a.py first => second"),
        ("DO sed -i s/first/second/ a.py",),
        ("DO echo second > a.py",),
        ("WRITE src/app/y.py second",),
    ):
        second.prompt(*steps)
        second.wait_dialog()
        assert name in second.screen()
        second.answer("Escape")
        second.wait_gone("esc to interrupt")
    assert (shop / "a.py").read_text() == "first\n"
    first.kill()
    second.prompt("READ a.py", "EDIT a.py first => second", "SAY alone")
    second.wait_said("alone")
    assert (shop / "a.py").read_text() == "second\n"
    second.close()


def test_a_yes_tells_the_holder_whose_claims_follow_clear(fleet: Fleet) -> None:
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    first = holder(agents, "claude", shop := project(laptop))
    old = claims(laptop, shop)[0]["session"]
    first.prompt("/clear")
    until("the claim has followed", lambda: [claim for claim in claims(laptop, shop) if claim["session"] != old])
    second = agents.terminal("claude", shop, *EDITS["claude"])
    second.prompt("DO sed -i s/first/second/ a.py", "SAY allowed")
    second.answer()
    second.wait_said("allowed")
    until("the journal has it", lambda: events(laptop, shop, "claim.broken"))
    until("the note waits for the next call", lambda: events(laptop, shop, "mail.arrived"))
    first.prompt("DO ls", "SAY listed")
    first.until("the holder is told", lambda: agents.models.heard("which you hold. Read it again"))
    first.close()
    second.close()


@pytest.mark.parametrize(("holding", "writing"), [("claude", "codex"), ("codex", "claude")])
def test_a_headless_agent_is_denied_and_told_how_to_queue(fleet: Fleet, holding: str, writing: str) -> None:
    mini, agents = fleet.nodes[1], fleet.agents["mini"]
    first = agents.terminal(holding, shop := project(mini), *EDITS[holding])
    first.prompt("READ a.py", "EDIT a.py one => first", f"HOLD {holding}", "SAY edited")
    first.until("it has edited", lambda: (shop / "a.py").read_text() == "first\n")
    session = claims(mini, shop)[0]["session"]
    agents.headless(
        writing,
        shop,
        "READ a.py\nEDIT a.py first => second\nDO sed -i s/first/second/ a.py\nWRITE c.py second",
        *EDITS[writing],
    )
    assert (shop / "a.py").read_text() == "first\n"
    assert (shop / "c.py").exists()
    assert agents.models.heard(f"is held by session {session[:8]} on mini")
    assert agents.models.heard("call the tool claim_paths")
    agents.models.release(holding)
    first.wait_said("edited")
    until("its turn is over", lambda: session in str(mini.ask("fleet", "--state", "your_turn")))
    steps = f"READ a.py\nEDIT a.py first => second\nDO {shlex.join(mini.words('fleet'))}"
    agents.headless(writing, shop, steps, *EDITS[writing])
    assert (shop / "a.py").read_text() == "second\n"
    assert agents.models.heard(f"session {session[:8]} on mini changed")
    assert writing != "codex" or agents.models.heard("sandbox keeps this command from connecting")
    first.kill()
    until("the claims end with their sessions", lambda: not claims(mini, shop))


def test_a_breach_by_a_script_is_told_to_both(fleet: Fleet) -> None:
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    first = holder(agents, "claude", shop := project(laptop))
    (shop / "make.sh").write_text("echo second > a.py")
    second = agents.terminal("codex", shop, *EDITS["codex"])
    second.prompt("DO sh make.sh", "HOLD breach", "DO ls", "SAY made")
    until("the journal has it", lambda: events(laptop, shop, "claim.broken"))
    until("both notes wait for the next call", lambda: len(events(laptop, shop, "mail.arrived")) == 2)
    first.prompt("DO ls", "SAY listed")
    first.until("the holder is told", lambda: agents.models.heard("which you hold, changed while a command"))
    agents.models.release("breach")
    second.until("the writer is told", lambda: agents.models.heard("changed while your command ran"))
    first.close()
    second.close()


def test_both_agents_on_other_machines_get_the_line_and_go_on(fleet: Fleet) -> None:
    laptop = fleet.nodes[0]
    first = holder(fleet.agents["laptop"], "claude", shop := project(laptop), claims_it=False)
    copies = {node.name: clone(node, shop, "fix") for node in fleet.nodes[1:]}
    for node, agent in ((fleet.nodes[1], "codex"), (fleet.nodes[-1], "claude")):
        copy, agents = copies[node.name], fleet.agents[node.name]
        (copy / "a.py").write_text("one\n")
        agents.models.seen.clear()
        agents.headless(agent, copy, "READ a.py\nEDIT a.py one => other", *EDITS[agent])
        assert (copy / "a.py").read_text() == "other\n"
        assert agents.models.heard("also being changed on laptop, branch")
        until("its claim has ended", lambda: len(claims(laptop, shop)) == 1)
    first.close()


def test_with_the_node_down_edits_go_on_and_deny_lines_hold(fleet: Fleet) -> None:
    tower = fleet.nodes[-1]
    agents = fleet.agents[tower.name]
    first = holder(agents, "claude", shop := project(tower))
    tower.kill()
    try:
        for agent, old in (("claude", "first"), ("codex", "claude")):
            agents.headless(agent, shop, f"READ a.py\nEDIT a.py {old} => {agent}\nWRITE secret.py x", *EDITS[agent])
            assert (shop / "a.py").read_text() == f"{agent}\n"
            assert not (shop / "secret.py").exists()
    finally:
        first.close()
        tower.up()
