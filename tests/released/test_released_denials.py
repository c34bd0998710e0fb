"""The denials that a person accepted in a released version become rules, once."""

from __future__ import annotations

from pathlib import Path

import pytest

from node import VERSION
from tests.features.learning.test_gate import write_noes
from tests.process.nodes import Node, open_network, repository, until
from tests.process.prompts import Session, proposals, verb
from tests.released.installation import RELEASED, Installation, chosen, restart_updated, version_of
from tests.released.updates import Pair, at_start, variant

CRASHING = at_start('raise RuntimeError("on purpose")')
RULES = ['deny command="make ship" project=shop', 'deny command="make wipe" project=shop']


def notices(node: Node) -> list[dict]:
    return [item for item in verb(node, "inbox") if "is now a rule" in item["what"]]


def rules(node: Node) -> list[str]:
    return sorted(row["rule"].partition(" #")[0] for row in node.ask("rule", "list"))


@pytest.mark.parametrize("wheel", [RELEASED[1], *chosen(*RELEASED[2:])], ids=version_of)
def test_they_become_rules_but_not_in_a_failed_update(tmp_path: Path, wheel: Path) -> None:
    with open_network(tmp_path) as network:
        installed = Installation(tmp_path / "installed", wheel)
        mini = installed.given_to(network.node("mini"))
        mini.settings = f'updates = "mine"\n{mini.settings}'
        shop = repository(mini.up("--runs", "mine"))
        write_noes(Session(mini, shop), "make ship", 3)
        mini.run("allow", until("a line is proposed", lambda: proposals(mini, "shop"))[0]["id"])
        for verdict, command in (("deny", "make wipe"), ("approve", "make lint"), ("deny", "make muted")):
            lesson = verb(mini, "hive.teach", verdict=verdict, tool="Bash", subject=command, project="shop")
        verb(mini, "hive.mute", target=lesson["lesson"])
        verb(mini, "gate.mode", mode="auto")

        if wheel == RELEASED[-1]:
            laptop = network.node("laptop").up()
            network.pair(laptop, mini)
            pair = Pair(network, laptop, mini, installed.packages / "hivemesh")
            assert "on purpose" in pair.offer(variant(VERSION, CRASHING))["reason"]
            assert rules(mini) == []
            for command in ("make ship", "make wipe"):
                assert mini.ask("rule", "test", "Bash", command, cwd=shop)["verdict"] == "deny"
            (mini.home / "log/node.log").unlink()

        restart_updated(mini)
        assert rules(mini) == RULES
        restart_updated(mini)
        (notice,) = notices(mini)
        assert all(rule in notice["command"] for rule in RULES)
        mini.run("allow", notice["id"])
        mini.end()
        assert mini.ask("rule", "test", "Bash", "make wipe", cwd=shop)["verdict"] == "deny"
        mini.run("rule", "remove", "1")
        mini.up()
        assert (rules(mini), notices(mini)) == (RULES[1:], [])
