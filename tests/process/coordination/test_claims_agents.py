"""Soft claims with the real agents."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import pytest

from tests.fakes.agents import needs
from tests.features.coordination.test_claims import claims, events, project
from tests.process.coordination import Fleet, open_fleet
from tests.process.nodes import until

pytestmark = needs("claude", "codex", "tmux")
EDITS = {"claude": ("--permission-mode", "acceptEdits"), "codex": ("--sandbox", "workspace-write")}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("claims"), "laptop", real=True) as running:
        yield running


def test_a_second_claude_asks_and_its_yes_tells_the_holder_whose_claims_follow_clear(fleet: Fleet) -> None:
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    first = agents.terminal("claude", shop := project(laptop), *EDITS["claude"])
    first.prompt('MCP claim_paths {"paths": ["a.py", "src/app"], "minutes": 30}', "SAY claimed")
    first.wait_said("claimed")
    old = claims(laptop, shop)[0]["session"]
    first.prompt("/clear")
    [claim] = until("the claim has followed", lambda: [one for one in claims(laptop, shop) if one["session"] != old])
    second = agents.terminal("claude", shop, *EDITS["claude"])
    for steps in (("READ a.py", "EDIT a.py one => second"), ("WRITE src/app/y.py second",)):
        second.prompt(*steps)
        second.wait_dialog()
        assert f"session {claim['session'][:8]} on laptop" in second.screen()
        second.answer("Escape")
        second.wait_gone("esc to interrupt")
    assert ((shop / "a.py").read_text(), (shop / "src/app/y.py").exists()) == ("one\n", False)
    second.prompt("DO sed -i s/one/second/ a.py", "SAY allowed")
    second.answer()
    second.wait_said("allowed")
    until("the journal has it", lambda: events(laptop, shop, "claim.broken"))
    until("the note waits for the next call", lambda: events(laptop, shop, "mail.arrived"))
    first.prompt("DO ls", "SAY listed")
    first.until("the holder is told", lambda: agents.models.heard("which you hold. Read it again"))
    first.close()
    second.close()


def test_a_headless_agent_is_denied_and_told_how_to_queue(fleet: Fleet) -> None:
    holding, writing = "claude", "codex"
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    first = agents.terminal(holding, shop := project(laptop), *EDITS[holding])
    first.prompt("READ a.py", "EDIT a.py one => first", f"HOLD {holding}", "SAY edited")
    first.until("it has edited", lambda: (shop / "a.py").read_text() == "first\n")
    session = claims(laptop, shop)[0]["session"]
    agents.headless(
        writing,
        shop,
        "READ a.py\nEDIT a.py first => second\nDO sed -i s/first/second/ a.py\nWRITE c.py second",
        *EDITS[writing],
    )
    assert (shop / "a.py").read_text() == "first\n"
    assert (shop / "c.py").exists()
    assert agents.models.heard(f"is held by session {session[:8]} on laptop")
    assert agents.models.heard("call the tool claim_paths")
    agents.models.release(holding)
    first.wait_said("edited")
    until("its turn is over", lambda: session in str(laptop.ask("fleet", "--state", "your_turn")))
    steps = f"READ a.py\nEDIT a.py first => second\nDO {shlex.join(laptop.words('fleet'))}"
    agents.headless(writing, shop, steps, *EDITS[writing])
    assert (shop / "a.py").read_text() == "second\n"
    assert agents.models.heard(f"session {session[:8]} on laptop changed")
    assert agents.models.heard("sandbox keeps this command from connecting")
    first.kill()
    until("the claims end with their sessions", lambda: not claims(laptop, shop))


def test_codex_is_told_of_a_breach_by_its_script(fleet: Fleet) -> None:
    laptop, agents = fleet.nodes[0], fleet.agents["laptop"]
    holder = fleet.session(laptop, shop := project(laptop))
    holder.call("claim.take", paths=["a.py"])
    (shop / "make.sh").write_text("echo second > a.py")
    codex = agents.terminal("codex", shop, *EDITS["codex"])
    codex.prompt("DO sh make.sh", "HOLD breach", "DO ls", "SAY made")
    until("both notes wait for the next call", lambda: len(events(laptop, shop, "mail.arrived")) == 2)
    agents.models.release("breach")
    codex.until("the writer is told", lambda: agents.models.heard("changed while your command ran"))
    codex.close()
    fleet.end_sessions()
