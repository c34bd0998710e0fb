"""``hive sync`` between two machines."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.features.fleet import open_network
from tests.process.nodes import Node, until


@pytest.fixture(scope="module")
def mesh(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("sync")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        network.pair(laptop, network.node("ben").up(), "--for", "ben")
        yield [laptop, mini]


@pytest.fixture
def nodes(mesh: list[Node]) -> list[Node]:
    """Two machines without the files and the forgotten lessons of earlier tests."""
    for node in mesh:
        shutil.rmtree(node.user / ".claude", ignore_errors=True)
    mesh[0].run("lesson", "remove", "--reset")
    return mesh


def save(node: Node, name: str, text: str) -> Path:
    path = node.user / ".claude" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def item(node: Node, text: str) -> Any:
    return until(f"the inbox shows {text}", lambda: [row["id"] for row in node.ask("inbox") if text in row["command"]])[
        0
    ]


def test_nothing_changes_before_the_yes_and_a_change_is_asked_again(nodes: list[Node]) -> None:
    laptop, mini = nodes
    memory, settings = save(laptop, "CLAUDE.md", "old\n"), save(laptop, "settings.json", "{}")
    save(mini, "CLAUDE.md", "first\n")
    save(mini, "settings.json", '{"permissions": {"allow": ["Bash(*)"]}}')
    assert mini.run("lesson", "sync", "--mine").out == "laptop: offered CLAUDE.md, rules\n"
    shown = item(laptop, "-old\n+first")
    assert memory.read_text() == "old\n"
    memory.write_text("edited\n")
    assert "changed after it was shown" in laptop.fault("allow", shown, "--yes", code=5)["message"]
    laptop.run("allow", item(laptop, "-edited\n+first"), "--yes")
    save(mini, "CLAUDE.md", "second\n")
    call(find_home(str(mini.home), {}), "lesson.sync")
    assert item(laptop, "-first\n+second")
    assert (memory.read_text(), settings.read_text()) == ("first\n", "{}")
    laptop.run("lesson", "sync", "--undo", "--yes")
    assert memory.read_text() == "edited\n"

    name = laptop.ask("lesson", "add", "use the staging database")["lesson"]
    assert "use the staging database" in laptop.run("lesson", "export", "--claude", code=5).out
    assert memory.read_text() == "edited\n"
    assert laptop.ask("lesson", "export", "--claude", name, "--yes")["written"]
    assert f"removed lesson {name} from {memory}" in laptop.run("lesson", "remove", name).err
    assert memory.read_text() == "edited\n"


def test_another_machine_takes_no_deny_rule_out_of_the_settings(nodes: list[Node]) -> None:
    laptop, mini = nodes
    taught = (("--deny", "make deploy"), ("--approve", "make lint"), ("--deny", "make clean"))
    *there, here = (laptop.ask("lesson", "add", verdict, "Bash", command)["lesson"] for verdict, command in taught)
    settings = save(laptop, "settings.json", "{}")
    laptop.run("lesson", "export", "--claude", "--yes")
    until("mini has them", lambda: len(mini.ask("lesson", "list")) == 3)
    mini.run("lesson", "remove", *there)
    until("the allow rule goes", lambda: "make lint" not in settings.read_text())
    laptop.run("lesson", "remove", here)
    assert ("make deploy" in settings.read_text(), "make clean" in settings.read_text()) == (True, False)
    until("status names it", lambda: f"--undo {there[0]}" in laptop.run("status", "--json").out)
    assert laptop.ask("lesson", "remove", "--reset") == {"reset": 3}
    laptop.run("lesson", "export", "--claude", "--undo", there[0], "--yes")
    assert settings.read_text() == "{}"


def test_an_offer_outlives_a_restart_and_only_its_receiver_accepts_those_bytes(nodes: list[Node]) -> None:
    laptop, mini = nodes
    settings = save(mini, "settings.json", '{"model": "x"}')
    save(laptop, "settings.json", '{"permissions": {"allow": ["Read"]}}')
    assert [row["name"] for row in laptop.ask("lesson", "sync", "--mine")["machines"]] == ["mini"]
    laptop.fault("lesson", "sync", "--mine", "--to", "ben", code=5)
    first = item(mini, "+allow Read")
    save(laptop, "settings.json", '{"permissions": {"allow": ["Read", "Bash(*)"]}}')
    laptop.run("lesson", "sync", "--mine")
    mini.end()
    assert laptop.ask("lesson", "sync", "--mine", "--to", "mini", code=4)["machines"][0]["state"] == "away"
    second = item(mini.up(listen=mini.facts["listen"][0]), "+allow Bash(*)")
    until("they are linked again", lambda: laptop.sees(mini) and mini.sees(laptop))
    assert mini.run("allow", first, "--yes", code=None).code
    assert laptop.run("allow", second, "--yes", code=None).code
    assert settings.read_text() == '{"model": "x"}'
    mini.run("allow", second, "--yes")
    assert json.loads(settings.read_text())["permissions"] == {"allow": ["Read", "Bash(*)"]}
    mini.run("lesson", "sync", "--undo", "rules", "--yes")
    assert settings.read_text() == '{"model": "x"}'
