"""Health checks in real nodes: seen from another machine, in the journal, and acted on by lines of the rules."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.fakes import models, symptoms
from tests.fakes.agents import needs, open_agents
from tests.process import shapes
from tests.process.nodes import Network, Node, open_network, repository, until

FINDINGS = [{"check": shapes.text, "score": shapes.count, "since": shapes.moment, "text": shapes.text}]


def ask(node: Node, verb: str, **arguments: object) -> Any:
    return call(find_home(str(node.home), {}), verb, arguments)


def row_with(node: Node, word: str, project: str) -> Any:
    return until(
        f"{node.name} shows {word}",
        lambda: [row for row in ask(node, "fleet", project=project, without_git=True) if word in row["health"]],
    )[0]


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


def test_a_loop_is_seen_from_another_machine_and_fires_a_when_line(network):
    desk, laptop = network.node("desk"), network.node("laptop")
    (desk.user / ".claude/projects").mkdir(parents=True, exist_ok=True)
    network.pair(desk.up(), laptop.up())
    desk.run("rule", "add", 'when health=loop then=run:"echo $HIVEMESH_SESSION $HIVEMESH_HEALTH >> told"')
    work = symptoms.Work("claude", "looping", at_ms=int(time.time() * 1000) - 12_000)
    symptoms.loop(work, True)
    work.fill(55)
    work.write(desk.user / ".claude", desk.user / ".codex")
    assert row_with(laptop, "loop", "demo")["health"] == ["loop"]
    shown = laptop.ask("session", "show", "looping")
    shapes.check(shown["health"], FINDINGS)
    assert ([(one["check"], one["score"]) for one in shown["health"]], shown["health_score"]) == (
        [("context", 10), ("loop", 30)],
        40,
    )
    assert "+30 loop: `make test` failed 3 times with the same error" in laptop.run("session", "show", "looping").out
    told = desk.user / "told"
    assert until("the line has fired", lambda: told.exists() and told.read_text()) == "looping loop\n"
    rows = until(
        "it is in the journal",
        lambda: [row for row in desk.lines("self", "events", "--since", "1h") if row["event"].startswith("health.")],
    )
    assert [(row["event"], row["session"], row["check"]) for row in rows] == [("health.on", "looping", "loop")]


def with_input(answer: Any, tokens: list[int]) -> Any:
    """Make the stand-in state another number of input tokens."""

    def changed(*arguments: Any) -> Any:
        events = answer(*arguments)
        for event in events:
            if usage := (event.get("message") or event.get("response") or {}).get("usage"):
                usage.update(input_tokens=tokens[0], total_tokens=tokens[0] + 100)
        return events

    return changed


@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_health_checks_mark_sessions_of_the_real_agents(network, monkeypatch, agent):
    node, tokens = network.node("desk"), [1_000]
    for name in ("_messages", "_responses"):
        monkeypatch.setattr(models, name, with_input(getattr(models, name), tokens))
    with open_agents(node) as agents:
        node.up()
        node.run("init", "--yes")
        agents.trust_hooks()
        node.run("rule", "add", "deny command=touch* health=loop")
        shop = repository(node, "shop")
        (shop / "notes.txt").write_text("some notes\n")
        options = (
            ("--model", symptoms.MODEL, "--allowedTools", "Bash,Read")
            if agent == "claude"
            else ("--sandbox", "danger-full-access")
        )
        terminal = agents.terminal(agent, shop, *options)

        def sentence(word: str) -> str:
            found = ask(node, "session.show", session=row_with(node, word, "shop")["session"])["health"]
            return str(next(one["text"] for one in found if one["check"] == word))

        terminal.prompt(*["DO python3 gone.py"] * 2, "DO touch before", *[f"READ {shop}/notes.txt"] * 3, "SAY nearly")
        terminal.wait_said("nearly")
        assert sentence("rereads").endswith("` read the same text 3 times without an edit")
        assert ask(node, "fleet", without_git=True)[0]["health"] == ["rereads"]
        terminal.prompt("DO python3 gone.py", "SAY looped")
        terminal.wait_said("looped")
        assert sentence("loop") == "`python3 gone.py` failed 3 times with the same error"
        facts = node.home / "gate/facts.json"
        until("the hook knows", lambda: facts.exists() and b'"loop"' in facts.read_bytes())
        terminal.prompt("DO touch after", "SAY denied")
        terminal.wait_said("denied")
        assert ((shop / "before").exists(), (shop / "after").exists()) == (True, False)
        tokens[0] = 162_000 if agent == "claude" else 210_000
        terminal.prompt("SAY full")
        terminal.wait_said("full")
        assert sentence("context") == "the context is 81% full; /compact soon"
