"""Tests of the gate's learned part with the real hook and two real nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.learning.test_gate import ALLOWED, by_hand, start_nodes
from tests.process.nodes import Node, open_network, repository
from tests.process.prompts import Session, reply, verb


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("gate")) as network:
        yield start_nodes(network)


def test_modes_and_lines_outlive_a_kill_and_leave_the_rules_alone(nodes: list[Node]) -> None:
    session = Session(tower := nodes[1], repository(tower, "modes"))
    assert tower.ask("rule", "mode")["mode"] == "advise"
    assert tower.run("rule", "mode", "auto", "--project", "modes").out.startswith("auto in modes: ")
    tower.run("allow", tower.ask("rule", "suggest", "--starter", "--project", "modes")["id"])
    tower.kill()
    tower.run("rule", "mode", "off", code=5, CLAUDECODE="1")
    assert {"mode": "off", "projects": {"modes": "auto"}}.items() <= tower.ask("rule", "mode", "off").items()
    tower.up()
    assert reply(session.prompt(command="pytest -q")) == ALLOWED
    assert verb(tower, "rule.mode", project="modes")["mode"] == "off"
    assert by_hand(session, "pytest -q")["advice"] is None
    assert reply(session.hook("PreToolUse", command="git push --force"))["permissionDecision"] == "ask"
    verb(tower, "rule.mode", mode="advise")
