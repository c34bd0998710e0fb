"""``spend`` over a fleet of real nodes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.limits.test_spend import rows, spend, start_fleet
from tests.process.nodes import PROGRAM, ROOT, Node, open_network, until
from tests.process.prompts import verb
from tests.released.installation import V0_1_0, Installation


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    with open_network(tmp_path_factory.mktemp("spend")) as network:
        yield start_fleet(network)


def test_counts_outlive_restarts_and_deleted_transcripts(fleet: tuple[Node, Node]) -> None:
    laptop, mini = fleet
    before = rows(laptop, since_ms=0)
    for node in fleet:
        node.kill()
        for path in node.user.glob(".claude/projects/*/*.jsonl"):
            path.unlink()
        node.up("--runs", "mine")
        assert rows(node, since_ms=0) == before
    assert laptop.fault("spend", "--since", "soon", code=2)["hint"]
    assert "future" in mini.fault("spend", "--since", "2999-01-01", code=2)["message"]


def test_a_released_machine_counts_after_its_update(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, attic = (
            network.node("laptop"),
            Installation(tmp_path / "installed", V0_1_0).given_to(network.node("attic")),
        )
        for day in range(10):
            spend(laptop, f"s{day}", "shop", 1, hours_ago=24 * day + 0.01)
        spend(attic, "old", "blog", 2)
        network.pair(laptop.up(), attic.up())
        until("the laptop counts its own", lambda: rows(laptop, since_ms=0) == {"shop": 10})
        tower = network.node("tower").up()
        network.pair(laptop, tower)
        until("tower has it all", lambda: rows(tower, since_ms=0) == {"shop": 10})
        assert "old" in {row["session"] for row in attic.ask("fleet", "--all")}
        attic.end()
        attic.program = PROGRAM
        attic.environ["PYTHONPATH"] = str(ROOT)
        attic.up()
        until(
            "its history counts",
            lambda: all(rows(one, since_ms=0) == {"shop": 10, "blog": 2} for one in (attic, laptop, tower)),
        )


def test_a_machine_with_a_new_key_counts_once(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        spend(laptop, "a", "shop", 1)
        network.pair(laptop.up(), mini.up())
        until("mini has it", lambda: verb(mini, "spend")["rows"] and verb(mini, "spend")["rows"][0]["sessions"] == 1)
        laptop.run("machine", "key", "rotate", "--yes")
        spend(laptop, "b", "blog", 2)
        until(
            "mini has the new entry",
            lambda: [row["sessions"] for row in verb(mini, "spend")["rows"] if row["key"] == "blog"] == [1],
        )
        assert (rows(mini), rows(mini, "node")) == ({"shop": 1, "blog": 2}, {"laptop": 3})
