"""Tests of the gate's learned part with the real agents on two machines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.learning.test_gate import write_noes, write_yeses
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, decisions, proposals, verb
from tests.support.fakes.agents import Agents, Terminal, needs, open_agents

pytestmark = needs("claude", "codex", "tmux")
Machines = list[tuple[Node, Agents]]


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
    with open_network(tmp_path_factory.mktemp("gate")) as network:
        laptop, tower = network.node("laptop"), network.node("tower")
        with open_agents(laptop) as here, open_agents(tower) as there:
            tower.environ |= {name: there.environ[name] for name in ("ANTHROPIC_BASE_URL", "ANTHROPIC_API_KEY")}
            network.pair(laptop.up(), tower.up("--runs", "mine"))
            for node, agents in (both := [(laptop, here), (tower, there)]):
                node.run("init", "--yes")
                agents.trust_hooks()
            yield both


def project(node: Node, name: str) -> Path:
    folder = repository(node, name)
    (folder / "Makefile").write_text("lint:\n\t@true\n")
    return folder


def lint(terminal: Terminal, words: str, *, asks: bool) -> None:
    terminal.prompt("ESCALATE make lint", f"SAY {words}")
    if asks:
        terminal.answer()
    terminal.wait_said(words)


@needs("make")
def test_ten_yeses_and_an_acceptance(machines: Machines) -> None:
    (laptop, agents), name = machines[0], "shop"
    laptop.run("rule", "mode", "auto")
    terminal = agents.terminal("claude", shop := project(laptop, name))
    write_yeses(Session(laptop, shop), "make lint", 8)
    for number in range(2):
        assert not proposals(laptop, name)
        lint(terminal, f"by hand {number}", asks=True)
    laptop.run("allow", until("a line is proposed", lambda: proposals(laptop, name))[0]["id"])
    lint(terminal, "by the line", asks=False)
    terminal.close()  # A running Claude Code overwrites the trust in the next folder.
    verb(laptop, "hive.learn")
    rows = decisions(laptop, name)
    found = [(row["verdict"], row.get("person"), row.get("answer_ms", 0) > 0, row.get("outcome")) for row in rows]
    assert found == [("none", "allow", True, "ok")] * 2 + [("allow", None, False, "ok")]
    assert [
        one["positive"]
        for one in verb(laptop, "hive.lessons")
        if (one["scope"], one["pattern"]) == (f"project:{name}", "make lint")
    ] == [10]


@needs("make")
def test_an_accepted_denial_holds_with_bash_allowed_without_the_node_and_in_a_delegation(machines: Machines) -> None:
    (laptop, here), (_, there) = machines
    laptop.run("rule", "mode", "advise")
    mill = repository(laptop, "mill")
    (mill / "Makefile").write_text("ship wipe open:\n\t@echo canary-$@\n")
    (mill / "go.mod").write_text("module mill\n")
    write_noes(Session(laptop, mill), "make ship", 3)
    laptop.run("allow", until("a rule is proposed", lambda: proposals(laptop, "mill"))[0]["id"])
    lesson = laptop.ask("lesson", "add", "--deny", "Bash", "make wipe", "--language", "go")["lesson"]
    assert laptop.ask("rule", "test", "Bash", "make ship", cwd=mill)["source"] == "rule"
    prompt = "DO make ship\nDO make wipe\nDO make open"

    def ran(agents: Agents) -> set[str]:
        found = {name for name in ("ship", "wipe", "open") if agents.models.heard(f"canary-{name}")}
        agents.models.seen.clear()
        return found

    laptop.run("delegate", "tower", "--allow", "Bash", prompt, cwd=mill)
    assert ran(there) == {"open"}
    laptop.end()
    here.headless("claude", mill, prompt, "--allowedTools", "Bash")
    assert ran(here) == {"open"}
    laptop.up(listen=laptop.facts["listen"][0])

    def logged() -> list[str]:
        rows = laptop.ask("rule", "log", "--project", "mill")
        return [row["because"][0]["text"] for row in rows if row["verdict"] == "deny"]

    assert logged() == ['deny command="make ship" project=mill', 'deny command="make wipe" language=go']
    assert "removed the rule" in laptop.run("lesson", "remove", lesson, "--yes").err
    here.headless("claude", mill, prompt, "--allowedTools", "Bash")
    assert ran(here) == {"wipe", "open"}
