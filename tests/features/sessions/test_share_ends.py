"""An ended share stays ended. Ana has the laptop and mini, Ben the desk; the shared session is on mini."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import write_session
from tests.features.sessions.test_share import fleet, op
from tests.process.nodes import Node, repository, until


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[Node]]:
    with open_network(tmp_path) as network:
        laptop, mini, desk = made = [network.node(name) for name in ("laptop", "mini", "desk")]
        for project in ("shop", "vault"):
            write_session(mini, project, repository(mini, project), "work")
        network.pair(laptop.up(), mini.up())
        network.pair(laptop, desk.up(), "--for", "ben")
        until("all are linked", lambda: mini.sees(desk) and desk.sees(mini))
        op(laptop, "share.add", project="shop", person="ben")
        op(mini, "share.add", project="vault", person="ben")
        until("Ben sees both", lambda: seen(desk) == shared(laptop) == ["shop", "vault"])
        yield made


def seen(node: Node) -> list[str]:
    return sorted(row["project"] for row in fleet(node))


def shared(node: Node) -> list[str]:
    return [row["project"] for row in op(node, "share.list")]


def test_a_backup_brings_no_ended_share_back(nodes: list[Node], tmp_path: Path) -> None:
    laptop, mini, desk = nodes
    mini.end()
    desk.end()
    shutil.copy(mini.home / "mesh.db", tmp_path / "backup")
    mini.up()
    op(laptop, "share.remove", project="shop")
    until("mini has the end", lambda: shared(mini) == ["vault"])
    laptop.end()
    mini.end()
    shutil.copy(tmp_path / "backup", mini.home / "mesh.db")
    desk.up().run("machine", "connect", "mini", mini.up().facts["listen"][0])
    mark = mini.home / "hivemesh.mark"
    until("it resumes by Ben's machine, which lacks the end", lambda: not json.loads(mark.read_text())["restored"])
    assert seen(desk) == []
    assert "suspended" in mini.run("share", "list").out
    laptop.up().run("machine", "connect", "mini", mini.facts["listen"][0])
    until("Ana's other machine settles it", lambda: seen(desk) == ["vault"])


def test_a_share_ends_when_its_machine_leaves_and_all_end_when_the_person_is_expelled(nodes: list[Node]) -> None:
    laptop, mini, _ = nodes
    mini.run("machine", "leave", "--yes")
    until("its share has ended", lambda: shared(laptop) == ["shop"])
    assert mini.ask("share", "list") == []
    laptop.network.pair(laptop, mini)
    until("only the laptop's share comes back", lambda: shared(mini) == ["shop"])
    laptop.run("machine", "remove", "desk", "--yes")
    until("that has ended too", lambda: shared(mini) == shared(laptop) == [])
