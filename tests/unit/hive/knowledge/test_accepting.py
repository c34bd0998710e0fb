"""What the curator accepts, takes over, credits and publishes when it is asked to."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from hive.knowledge import store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator, Keeping
from hive.knowledge.lessons import Contribution
from hive.sharing.writer import RENEW_MS
from hive.unit import LESSON_KIND, QUOTED, text_pattern
from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import Refused
from tests.support.fakes.lessons import NOW_MS, Unshared, by
from tests.support.fakes.records import FakeMesh, FakeNode

TEXT = "Run the linter first."
EVES = by("eve", 1, 0, text_pattern(TEXT), category="lesson", tool="Note", stance="note", text=TEXT)


@pytest.fixture
def node() -> FakeNode:
    return FakeMesh().node("laptop", "me")


@pytest.fixture
def restored() -> list[bool]:
    return []


@pytest.fixture
def curator(tmp_path: Path, node: FakeNode, restored: list[bool]) -> Iterator[Curator]:
    keeping = Keeping(is_restored=lambda: bool(restored))
    with closing(Database(tmp_path / "hive.db", store.SCHEMA, durable=False)) as database:
        yield Curator(database, node.records, node.directory, node.sealer, lambda: Now(NOW_MS, 0), Unshared(), keeping)


async def test_only_the_content_that_was_shown_is_accepted(curator: Curator) -> None:
    curator.view.put(EVES)
    with pytest.raises(Refused, match="changed"):
        await curator.accept_all({EVES.key: bytes(32)})
    assert not curator.view.accepted
    await curator.accept_all({EVES.key: EVES.unit.content_id})
    assert curator.accepted_here(EVES.unit)


async def test_a_forgotten_lesson_is_neither_accepted_nor_taken_over(curator: Curator) -> None:
    curator.view.put(EVES)
    await curator.forget_all(curator.lessons())
    with pytest.raises(Refused, match="forgotten"):
        await curator.accept_all({EVES.key: EVES.unit.content_id})
    assert await curator.take_over([EVES.unit]) == 0
    assert not curator.accepted_here(EVES.unit)


async def test_words_that_were_taken_over_do_not_become_the_users_instructions(curator: Curator) -> None:
    assert await curator.take_over([EVES.unit]) == 1
    (unit,) = curator.own_units()
    assert unit.origin == QUOTED
    assert not unit.is_in_own_words


async def test_good_work_turns_no_permission_and_no_other_persons_lesson_into_the_users_evidence(
    curator: Curator, node: FakeNode
) -> None:
    denial = Contribution(node.node, node.owner, b"", by("me", 0, 1).unit)
    for number, part in enumerate((EVES, denial)):
        curator.view.put(part)
        await curator.credit(part.key, bytes([number]) * 16, good=True)
    assert curator.own_units() == []


async def test_a_restored_machine_publishes_nothing_until_it_has_synchronised(
    curator: Curator, node: FakeNode, restored: list[bool]
) -> None:
    restored.append(True)
    await curator.teach(Statement(TEXT))
    await curator.publish_now()
    assert not node.records.registers
    restored.clear()
    await curator.publish_now()
    assert node.records.entries(LESSON_KIND)


async def test_only_a_text_that_a_person_accepted_is_offered_as_approved(curator: Curator) -> None:
    lesson = await curator.teach(Statement(TEXT))
    assert [offer.text_approved for offer in curator.offers()] == [True]
    await curator.withdraw_acceptance(lesson.key)
    assert [offer.text_approved for offer in curator.offers()] == [False]


async def test_the_users_decision_is_followed_before_it_is_acknowledged(curator: Curator) -> None:
    async def note() -> None:
        states.append([lesson.state for lesson in curator.lessons()])

    states: list[list[str]] = []
    curator.on_decided.append(note)
    lesson = await curator.teach(Statement(TEXT))
    assert states[-1:] == [["accepted"]]
    await curator.trust.mute_lesson(lesson.key, muted=True)
    assert states[-1] == ["muted"]


async def test_no_lesson_is_accepted_past_the_bound(curator: Curator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hive.knowledge.mark_store.ACCEPTED_MAX", 1)
    other = by("eve", 5)
    for part in (EVES, other):
        curator.view.put(part)
    await curator.accept_all({EVES.key: EVES.unit.content_id})
    with pytest.raises(Refused, match="accepted already"):
        await curator.accept_all({other.key: other.unit.content_id})
    assert (curator.accepted_here(EVES.unit), curator.accepted_here(other.unit)) == (True, False)


async def test_no_lesson_is_muted_past_the_bound(curator: Curator, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("hive.knowledge.trust_store.MUTED_MAX", 1)
    await curator.trust.mute_lesson(EVES.key, muted=True)
    with pytest.raises(Refused, match="muted already"):
        await curator.trust.mute_lesson(by("eve", 5).key, muted=True)
    assert curator.view.muted == {EVES.key}


async def test_records_that_are_outdated_when_written_are_blamed_on_the_clock(curator: Curator, node: FakeNode) -> None:
    await curator.teach(Statement(TEXT))
    node.mesh.wall_ms = NOW_MS - RENEW_MS
    with pytest.raises(Refused, match="clock may be wrong"):
        await curator.publish_now()
    node.mesh.wall_ms = NOW_MS
    await curator.publish_now()
