"""Lessons between people: Ana has the laptop, Ben the desk."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.features.fleet import open_network
from tests.features.sessions.test_share import op
from tests.process.nodes import Network, Node, until

PROJECT = "canary-project"
FIELDS = ("lesson", "scope", "category", "class", "tool", "pattern", "stance", "positive", "negative", "last_observed")


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as opened:
        yield opened


def two_people(network: Network) -> list[Node]:
    nodes = [network.node(name).up(wait=False) for name in ("laptop", "desk")]
    for node in nodes:
        node.facts = node.first_line()
    network.pair(*nodes, "--for", "ben")
    return nodes


def teach(node: Node, word: str, **more: object) -> str:
    args = {
        "verdict": "deny",
        "tool": "Bash",
        "subject": f"make canary-{word}",
        "text": "canary-text",
        "files": ["canary-file"],
        "project": PROJECT,
    }
    return op(node, "lesson.add", **args | more)["lesson"]


def wait_for(node: Node, *lessons: str) -> None:
    until(
        f"{node.name} has exactly {lessons}",
        lambda: {row["lesson"] for row in op(node, "hive.lessons")} == set(lessons),
    )


def stated(rows: Any) -> list[list[object]]:
    return sorted([row[name] for name in FIELDS] for row in rows)


def test_the_preview_is_what_arrives_and_a_file_brings_only_suggestions(network: Network, tmp_path: Path) -> None:
    laptop, desk = two_people(network)
    first, second, wide = teach(laptop, "first"), teach(laptop, "second"), teach(laptop, "wide", project=None)
    personal = teach(laptop, "personal", **{"class": "personal"})
    assert (
        op(laptop, "share.add", project=PROJECT, person="ben")["lessons"],
        op(laptop, "lesson.share.list")["people"],
    ) == (False, [])
    assert "its lessons are included" in laptop.run("share", "add", PROJECT, "--with", "ben", "--see", "detail").out
    wait_for(desk, first, second)
    assert "no other person" in laptop.run("lesson", "share", "remove", second).out
    op(laptop, "lesson.share.add", person="ben", **{"global": True})
    wait_for(desk, first, wide)
    preview = op(laptop, "lesson.share.list")
    assert stated(preview["people"][0]["lessons"]) == stated(op(desk, "hive.lessons"))
    assert {row["lesson"]: row["reason"] for row in preview["withheld"]} == {second: "hidden", personal: "personal"}
    assert "text: canary-text" in laptop.run("lesson", "share", "list").out
    assert laptop.ask("lesson", "export", str(tmp_path / "lessons.json"))["withheld"] == {"hidden": 1, "personal": 1}
    op(laptop, "lesson.share.add", lesson=second, person="ben")
    op(laptop, "lesson.remove", lesson=wide)
    wait_for(desk, first, second)
    op(laptop, "share.remove", project=PROJECT)
    wait_for(desk)
    assert b"canary-" not in desk.bytes_at_rest()

    assert desk.ask("lesson", "import", str(tmp_path / "lessons.json"))["imported"] == 2
    rows = op(desk, "hive.lessons")
    assert stated(rows) == stated(preview["people"][0]["lessons"])
    assert [(row["state"], row["owners"]) for row in rows] == [("suggested", ["imported"])] * 2
    assert (
        op(desk, "lesson.status")["units"],
        op(desk, "lesson.share.list")["own_machines"],
        op(desk, "lesson.export")["content"]["lessons"],
    ) == (0, [], [])
    op(desk, "lesson.remove", lesson=wide)
    assert b"canary-wide" not in desk.bytes_at_rest()


def test_lessons_outlast_new_keys_and_a_restart_and_end_with_an_expulsion(network: Network) -> None:
    laptop, desk = two_people(network)
    anas, bens = teach(laptop, "ana"), teach(desk, "ben")
    op(laptop, "lesson.share.add", lesson=anas, person="ben")
    op(desk, "lesson.share.add", lesson=bens, person=desk.peer(laptop)["owner"])
    wait_for(desk, anas, bens)
    laptop.run("machine", "key", "rotate", "--yes")
    until("it runs again", lambda: laptop.run("status", code=None).code == 0)
    content = json.loads(desk.run("lesson", "export").out)
    content["lessons"][0]["pattern"] = "make imported"
    desk.run("lesson", "import", "-", stdin=json.dumps(content))
    desk.end()
    desk.up()
    until("it has all three", lambda: [row["negative"] for row in op(desk, "hive.lessons")] == [1] * 3)
    assert desk.ask("lesson", "import", "--clear") == {"removed": 1}
    wait_for(laptop, anas, bens)
    until("they are linked", lambda: laptop.sees(desk))
    laptop.run("machine", "remove", "desk", "--yes")
    wait_for(laptop, anas)
    wait_for(desk, bens)
