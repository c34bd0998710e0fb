"""The real hook reads lessons from the node's file: which conversation gets which, and when."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.features.fleet import open_fleet
from tests.process.lessons import hook, lesson_with
from tests.process.nodes import Node, repository, until
from tests.process.prompts import name_answerers, verb

WORDS = ("Pelicans", "Walruses", "Ocelots")


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[list[Node]]:
    with open_fleet(tmp_path) as fleet:
        yield fleet.nodes


@pytest.fixture
def laptop(tmp_path: Path) -> Iterator[Node]:
    with open_fleet(tmp_path, 1) as fleet:
        yield fleet.nodes[0]


def told(node: Node, cwd: Path, event: str = "SessionStart", **fields: str) -> list[str]:
    text = hook(node, cwd, event, **fields)
    return [word for word in WORDS if word in text]


def test_an_open_or_resumed_conversation_gets_each_new_lesson_of_its_project_once(laptop: Node) -> None:
    shop, blog = repository(laptop), repository(laptop, "blog")
    assert told(laptop, shop, session_id="open") == []
    laptop.run("lesson", "add", "Pelicans are counted in cents.", cwd=shop)
    laptop.run("lesson", "add", "Ocelots write the posts.", cwd=blog)
    assert [told(laptop, blog, "UserPromptSubmit", session_id="open") for _ in range(2)] == [["Pelicans"], []]
    assert told(laptop, shop, session_id="open", source="resume") == []
    verb(laptop, "lesson.add", text="Walruses need a review.")
    assert told(laptop, shop, session_id="open", source="resume") == ["Walruses"]
    assert told(laptop, shop, "UserPromptSubmit", session_id="open") == []
    assert told(laptop, shop, session_id="open", source="compact") == ["Pelicans", "Walruses"]
    (namesake := laptop.user / "elsewhere/shop").mkdir(parents=True)
    assert told(laptop, namesake) == ["Walruses"]


def test_a_lesson_has_left_the_file_when_the_command_answers(laptop: Node) -> None:
    path = laptop.home / "gate/lessons.json"
    ids = [verb(laptop, "lesson.add", text=f"{word} are shy.")["lesson"] for word in WORDS]
    verb(laptop, "lesson.remove", lesson=ids[0])
    assert [word in path.read_text() for word in WORDS] == [False, True, True]
    verb(laptop, "lesson.mute", target=ids[1])
    assert [word in path.read_text() for word in WORDS] == [False, False, True]
    verb(laptop, "config.set", key="hive.lessons", value="off")
    assert not path.exists()


def test_a_lesson_of_a_trusted_machine_is_told_and_exported_until_it_is_withdrawn(pair: list[Node]) -> None:
    laptop, mini = pair
    lesson = verb(laptop, "lesson.add", text="Pelicans are counted in cents.")["lesson"]
    lesson_with(mini, "Pelicans")
    assert told(mini, mini.user) == []
    mini.run("lesson", "export", "--claude", lesson, "--yes", code=5)
    name_answerers(mini, laptop)
    until("sessions get it", lambda: told(mini, mini.user))
    mini.run("lesson", "export", "--claude", "--yes")
    exported = mini.user / ".claude/CLAUDE.md"
    assert "Pelicans" in exported.read_text()
    laptop.run("lesson", "accept", "--undo", lesson)
    until("both have ended", lambda: not exported.exists() and not told(mini, mini.user))
