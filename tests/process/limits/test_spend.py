"""``spend`` over a fleet of real nodes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.limits.test_spend import rows, start_fleet
from tests.process.nodes import Node, open_network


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
