"""``self backup`` and ``self restore`` on a machine that shares a project with a colleague."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_network
from tests.process.coordination import home_of, operate
from tests.process.nodes import Node, repository
from tests.unit.node.machines.backup.homes import PASSPHRASE, back_up

SEALED = {"HIVEMESH_PASSPHRASE": PASSPHRASE}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("backup")) as network:
        laptop, tower = (network.node(name).up() for name in ("laptop", "tower"))
        network.pair(laptop, tower, "--for", "ben")
        laptop.run("share", "add", "shop", "--with", "ben", "--yes", cwd=repository(laptop))
        yield [laptop, tower]


@pytest.fixture(scope="module")
def file(nodes: list[Node]) -> str:
    path = Path(nodes[0].user, "laptop.backup")
    back_up(home_of(nodes[0]), path)
    return str(path)


def test_an_agent_neither_makes_nor_reads_a_backup(nodes: list[Node], file: str) -> None:
    for words in (("backup", f"{file}.2"), ("restore", file, "--check")):
        assert nodes[0].fault("self", *words, code=5, CLAUDECODE="1", **SEALED)["reason"] == "agent_caller"


def test_a_restore_beside_the_original_is_refused(nodes: list[Node], file: str) -> None:
    laptop = nodes[0]
    assert laptop.fault("self", "restore", file, "--yes", code=5, **SEALED)["reason"] == "already_running"
    copy = laptop.network.node("copy")
    refused = copy.fault("self", "restore", file, "--yes", code=5, **SEALED)
    assert (refused["reason"], laptop.facts["listen"][0] in refused["message"]) == ("original_runs", True)
    assert not (copy.home / "mesh.db").exists()
    assert not any("duplicate" in line for node in nodes for line in operate(node, "status")["warnings"])


def test_on_its_own_machine_a_restore_keeps_the_later_key_and_the_end_of_a_share(nodes: list[Node], file: str) -> None:
    """Nobody else is there to tell it."""
    laptop, tower = nodes
    laptop.run("share", "remove", "shop")
    fingerprint = laptop.ask("machine", "key", "rotate", "--yes")["fingerprint"]
    tower.end()
    laptop.end()

    elsewhere = laptop.network.node("elsewhere")
    assert "+ share   shop with ben" in elsewhere.run("self", "restore", file, code=5, **SEALED).out
    assert laptop.ask("self", "restore", file, "--yes", **SEALED)["rights"] == []
    assert laptop.up().facts["fingerprint"] == fingerprint
    assert laptop.ask("share", "list") == []
