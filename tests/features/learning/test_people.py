"""The lessons of other people: what they weigh, who gets them, and who may change that."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.features.fleet import open_fleet
from tests.features.learning.test_claude_sync import item, save
from tests.features.learning.test_lessons_shared import teach
from tests.process.coordination import Fleet
from tests.process.nodes import Node, repository, until
from tests.process.prompts import verb
from tests.process.settle import settle
from tests.unit.hive.knowledge.test_view import recomputed


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Ana's laptop and mini, whose network also has one machine each of Ben and Cy."""
    with open_fleet(tmp_path_factory.mktemp("people")) as opened:
        laptop, mini = opened.nodes
        for person in ("ben", "cy"):
            opened.network.pair(laptop, opened.network.node(f"{person}s").up(), "--for", person)
        until("all are linked", lambda: mini.sees(*opened.network.nodes[2:]))
        opened.settle()
        yield opened


def wait_in(node: Node, project: str, *lessons: str) -> None:
    """Wait until a machine has exactly these lessons of a project."""

    def listed() -> set[str]:
        return {row["lesson"] for row in verb(node, "hive.lessons") if row["scope"] == f"project:{project}"}

    until(f"{node.name} has exactly {lessons}", lambda: listed() == set(lessons))


def test_trust_in_another_person_moves_the_score_and_never_the_advice(fleet: Fleet) -> None:
    laptop, mini, bens, _ = fleet.network.nodes
    shop = repository(laptop)

    def advice() -> str:
        return laptop.ask("rule", "test", "--lessons", "Bash", "ls && make deploy", cwd=shop)["advice"]

    def trust_in_others() -> list[str]:
        return [row["trust"] for row in laptop.ask("lesson", "share", "trust") if row["trust"] != "own"]

    lesson = mini.ask("lesson", "add", "--deny", "Bash", "make deploy", "--project", "shop")["lesson"]
    bens.run("lesson", "add", "always fine", "--approve", "Bash", "make deploy", "--project", "shop")
    verb(bens, "lesson.share.add", project="shop", person=bens.peer(laptop)["owner"])
    until("Ben's lesson is there", lambda: "  > always fine" in laptop.run("lesson", "show", lesson, code=None).out)
    assert set(trust_in_others()) == {"quarantine"}
    for words, weights in (
        ("lesson share trust ben none", []),
        ("lesson share trust BEN high", [0.5]),
        ("lesson mute ben", [0]),
        ("lesson mute --undo ben", [0.5]),
    ):
        laptop.run(*words.split())
        shown = verb(laptop, "lesson.show", lesson=lesson)
        assert [person["weight"] for person in shown["people"]] == [1, *weights]
        assert (recomputed(shown), advice()) == (shown["score"], "deny")
    assert laptop.ask("lesson", "mute", lesson)["state"] == "muted"
    assert advice() == "none"


@pytest.mark.parametrize("words", ["share trust ben", "share trust nobody high", "mute nobody", "share trust {} none"])
def test_trust_needs_a_level_and_another_person(fleet: Fleet, words: str) -> None:
    laptop, _, bens, _ = fleet.network.nodes
    laptop.fault("lesson", *words.format(bens.peer(laptop)["owner"]).split(), code=2)


def test_a_lesson_never_advises_a_dangerous_command(fleet: Fleet) -> None:
    laptop = fleet.network.nodes[0]
    calm = repository(laptop, "calm")
    lines = ("make lint", "git push --force")
    for line in lines:
        laptop.run("lesson", "add", "--approve", "Bash", line, "--project", "calm")
    laptop.run("rule", "add", 'allow command="git push --force" danger=yes project=calm')
    found = [laptop.ask("rule", "test", "--lessons", "Bash", line, cwd=calm)["advice"] for line in lines]
    assert found == ["allow", "none"]


def test_only_the_named_person_gets_lessons_and_any_own_machine_ends_that(fleet: Fleet) -> None:
    laptop, mini, bens, cys = fleet.network.nodes
    lessons = [teach(laptop, word, project="mill") for word in ("hidden", "forgotten", "unshared")]
    teach(laptop, "private", project="blog")
    verb(laptop, "lesson.share.add", project="mill", person="ben")
    for node in (bens, mini):
        wait_in(node, "mill", *lessons)
    settle(fleet.network.nodes)
    assert verb(cys, "hive.lessons") == []
    assert b"canary-" not in cys.bytes_at_rest()
    assert b"canary-private" not in bens.bytes_at_rest()
    wait_in(bens, "blog")

    listed = mini.run("lesson", "share", "list")
    assert "To other people: nothing from this machine" in listed.out
    assert listed.err.split()[-3:] == ["command", "on", "laptop"]
    assert [one["name"] for one in verb(laptop, "lesson.share.list")["other_machines"]] == ["mini"]

    verb(mini, "lesson.share.remove", lesson=lessons[0])
    verb(mini, "lesson.remove", lesson=lessons[1])
    wait_in(bens, "mill", lessons[2])
    verb(mini, "share.remove", project="mill")
    wait_in(bens, "mill")


def test_an_agent_neither_weighs_people_nor_sends_or_accepts_settings(fleet: Fleet) -> None:
    laptop, mini, _, _ = fleet.network.nodes
    save(mini, "settings.json", '{"permissions": {"allow": ["Bash(*)"]}}')
    verb(mini, "lesson.sync")
    offer = item(laptop, "+allow Bash(*)")
    (digest,) = (one["digest"] for one in verb(laptop, "inbox") if one["id"] == offer)
    lesson = teach(laptop, "elsewhere", project="elsewhere")
    agent = fleet.session(laptop, repository(laptop, "site"))
    for name, args in (
        ("lesson.share.trust", {"person": "ben", "level": "normal"}),
        ("lesson.mute", {"target": "ben"}),
        ("lesson.show", {"lesson": lesson}),
        ("lesson.sync", {}),
        ("lesson.sync.undo", {}),
        ("inbox.answer", {"id": offer, "digest": digest, "answer": "allow"}),
    ):
        assert agent.refused(name, **args)["reason"] == "agent_caller", name
    assert "Bash(*)" not in str(agent.call("inbox", whole_bytes=1 << 20))
    assert not (laptop.user / ".claude/settings.json").exists()
    assert agent.fault("lesson", "export", "--claude", "--yes", code=5)["reason"] == "agent_caller"
    fleet.end_sessions()
