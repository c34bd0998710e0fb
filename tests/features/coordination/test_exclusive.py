"""Exclusive claims: the keeper, tokens, the gate of other machines, and results."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, operate
from tests.process.nodes import Node, git, repository

_numbers = itertools.count()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("exclusive"), 2) as running:
        yield running


def clones(*nodes: Node) -> list[Path]:
    """Make a repository with a root commit of its own, and a clone on each further machine."""
    first = repository(nodes[0], name := f"shop{next(_numbers)}")
    (first / "db").mkdir()
    for path in ("a.py", "db/001.sql"):
        (first / path).write_text("one\n")
    git(nodes[0], first, "add", "-A")
    git(nodes[0], first, "commit", "-q", "--amend", "-m", name)
    for node in nodes[1:]:
        git(node, node.user, "clone", "-q", str(first), str(node.user / name))
    return [first, *(node.user / name for node in nodes[1:])]


def take(node: Node, folder: Path, *paths: str, **more: object) -> dict[str, Any]:
    return dict(operate(node, "claim.take", paths=list(paths), cwd=str(folder), mode="exclusive", **more))


def free(node: Node, claim: dict[str, Any]) -> None:
    operate(node, "claim.free", claim=claim["claim"])


def race(nodes: list[Node], folders: list[Path], rounds: int) -> None:
    """Have all machines ask for one path at once, the first time without a keeper."""

    def ask(node: Node, folder: Path) -> dict[str, Any] | None:
        try:
            return take(node, folder, "db")
        except NodeError as refused:
            assert refused.reason == "claimed", refused.message  # noqa: PT017
            return None

    tokens = []
    with ThreadPoolExecutor(len(nodes)) as pool:
        for _ in range(rounds):
            [(winner, claim)] = [
                (node, claim) for node, claim in zip(nodes, pool.map(ask, nodes, folders), strict=True) if claim
            ]
            tokens.append(claim["token"])
            free(winner, claim)
    assert tokens == list(range(tokens[0], tokens[0] + rounds))
    assert (
        len(
            {
                operate(node, "claim.keeper", cwd=str(folder))["node"]
                for node, folder in zip(nodes, folders, strict=True)
            }
        )
        == 1
    )


def test_two_machines_ask_at_once_and_one_holds(fleet: Fleet) -> None:
    race(fleet.nodes, clones(*fleet.nodes), 5)
