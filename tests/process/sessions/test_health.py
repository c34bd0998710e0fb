"""Health checks in real nodes: seen from another machine, in the journal, and acted on by lines of the rules."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.process import shapes
from tests.process.nodes import Network, Node, open_network, until
from tests.support.fakes import symptoms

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
