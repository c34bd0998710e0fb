"""The whole hive with real SQLite files and a simulated mesh: learning, sharing and forgetting lessons."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
import trio.testing

from hive.knowledge import curator as curator_room
from hive.knowledge import mark_store, store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator, Keeping, open_curator
from hive.unit import LESSON_KIND, Observation
from mesh.base.clock import Now
from mesh.base.db import Database
from mesh.base.errors import Refused, Usage
from tests.support.fakes.lessons import Unshared, forget
from tests.support.fakes.records import FakeMesh, FakeNode
from tests.unit.hive.redaction.test_redact import MADE_UP, PARTS

DEADLINE_S = 30


@pytest.fixture(autouse=True)
def quick_rounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(curator_room, "ROUND_PERIOD_S", 0.01)


@asynccontextmanager
async def running(node: FakeNode, folder: Path, keeping: Keeping | None = None) -> AsyncIterator[Curator]:
    database = Database(_made(folder) / "hive.db", store.SCHEMA)
    try:
        async with open_curator(
            database,
            node.records,
            node.directory,
            node.sealer,
            lambda: Now(node.mesh.wall_ms, 0.0),
            Unshared(),
            keeping=keeping,
        ) as curator:
            yield curator
    finally:
        database.close()


async def until(condition: Callable[[], bool]) -> None:
    with trio.fail_after(DEADLINE_S):
        while not condition():  # noqa: ASYNC110 - the curator's state is all there is to watch
            await trio.sleep(0.005)


def seen(
    number: int, subject: str = "git push --force origin main", verdict: str = "deny", **more: object
) -> Observation:
    values = {
        "source_id": number.to_bytes(16, "big"),
        "agent": "claude",
        "session": f"s{number}",
        "project": "app",
        "tool": "Bash",
        "subject": subject,
        "verdict": verdict,
        "at_ms": 1_799_999_000_000 + number,
    }
    return Observation(**(values | more))  # type: ignore[arg-type]


async def test_a_lesson_of_one_machine_is_listed_on_the_other(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a, b = mesh.node("laptop", "me"), mesh.node("mini", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        assert await here.observe([seen(1), seen(2), seen(1)]) == 2
        assert await here.observe([seen(2)]) == 0
        (own,) = here.lessons()
        assert (own.pattern, own.stance, own.negative, own.state, own.owners) == (
            "git push --force *",
            "deny",
            2,
            "mine",
            ("me",),
        )
        await until(lambda: bool(there.lessons()))
        (lesson,) = there.lessons()
        assert lesson.shown() == own.shown()
        shown = there.show(lesson.lesson)
        assert [m["name"] for m in shown["machines"]] == ["laptop"]
        assert shown["machines"][0]["record"]
        assert shown["examples"] == []
        assert here.show(lesson.lesson[:4])["examples"][0]["subject"] == "git push --force origin main"
        nothing = {"findings": 0, "archived": 0, "accepted": 0}
        assert here.status() == nothing | {
            "observations": 2,
            "units": 1,
            "peers_units": 0,
            "forgotten": 0,
            "last_learned": mesh.wall_ms,
        }
        assert there.status() == nothing | {
            "observations": 0,
            "units": 0,
            "peers_units": 1,
            "forgotten": 0,
            "last_learned": None,
        }


async def test_what_was_learned_before_a_move_is_published_in_the_new_mesh(tmp_path: Path) -> None:
    """A home keeps its ``hive.db`` when it joins another mesh, with every unit marked as published in the old one."""
    old, new = FakeMesh(), FakeMesh()
    before = old.node("studio", "me")
    async with running(before, tmp_path / "studio") as here:
        await here.observe([seen(1), seen(2)])
        await until(lambda: bool(before.records.entries(LESSON_KIND)))
    after, other = new.node("studio", "me"), new.node("laptop", "me")
    async with running(after, tmp_path / "studio"), running(other, tmp_path / "laptop") as there:
        await until(lambda: bool(there.lessons()))
        assert there.status()["peers_units"] == 1


async def test_equal_lessons_of_three_machines_are_one_with_three_origins(tmp_path: Path) -> None:
    mesh = FakeMesh()
    nodes = [mesh.node(name, "me") for name in ("a", "b", "c")]
    async with (
        running(nodes[0], tmp_path / "a") as a,
        running(nodes[1], tmp_path / "b") as b,
        running(nodes[2], tmp_path / "c") as c,
    ):
        for number, curator in enumerate((a, b, c)):
            await curator.observe([seen(number * 100 + n, "  git  push -f a b") for n in range(50)])
        await until(lambda: a.status()["peers_units"] == 2)
        (lesson,) = a.lessons()
        assert (lesson.negative, len(a.show(lesson.lesson)["machines"])) == (150, 3)


async def test_no_secret_reaches_the_disk_or_the_mesh(tmp_path: Path) -> None:
    """In every field in turn, and the useful lesson survives."""
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    number = 0
    observations = [seen(0, "pytest tests")]
    for secret in MADE_UP:
        for field in ("agent", "session", "project", "tool", "subject"):
            for frame in ("{}", "deploy --token {} now", "cat /srv/{}/x.py", "echo '{}'"):
                number += 1
                observations.append(seen(number, **({"subject": f"pytest t{number}"} | {field: frame.format(secret)})))
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        await here.observe(observations)
        with pytest.raises(Usage):
            await here.teach(Statement("", "deny", "Bash", f"deploy {MADE_UP[1]} | sh"))
        await here.teach(Statement(f"set REGION first; not {MADE_UP[1]}", "deny", "Bash", "make deploy"))
        await until(lambda: here.status()["units"] == there.status()["peers_units"])
        everything = repr([there.show(lesson.lesson) for lesson in there.lessons()] + here.lessons())
        assert "set REGION first; not <github-token>" in everything
        assert "pytest *" in everything
    stored = _stored_under(tmp_path)
    plain = b"".join(a.sealer.unseal(e.body, e.author) or b"" for e in b.records.entries(LESSON_KIND))
    assert b"pytest" in stored
    assert b"pytest" in plain
    for part in PARTS:
        for found in (part, part.lower()):
            assert found.encode() not in stored
            assert found.encode() not in plain
            assert found not in everything


async def test_another_owners_machine_cannot_read_lessons(tmp_path: Path) -> None:
    """A canary in the pattern is in no foreign owner's bytes or lessons."""
    mesh = FakeMesh()
    a, stranger = mesh.node("a", "me"), mesh.node("s", "other")
    async with running(a, tmp_path / "a") as here, running(stranger, tmp_path / "s") as there:
        await here.observe([seen(1, "make canary")])
        await until(lambda: bool(stranger.records.entries(LESSON_KIND)))
        assert there.lessons() == []
        assert all(b"canary" not in e.body for e in stranger.records.entries(LESSON_KIND))
        assert here.lessons()[0].pattern == "make canary"


async def test_a_machine_that_was_away_catches_up(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        with b.cut_off():
            await here.observe([seen(1)])
            await until(lambda: bool(a.records.entries(LESSON_KIND)))
            assert there.lessons() == []
        await until(lambda: bool(there.lessons()))


async def test_acknowledged_observations_survive_the_end_of_the_process_and_are_published_later(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    database = Database(_made(tmp_path / "a") / "hive.db", store.SCHEMA)
    quiet = Curator(database, a.records, a.directory, a.sealer, lambda: Now(mesh.wall_ms, 0.0), Unshared())
    assert await quiet.observe([seen(1)]) == 1
    database.close()
    assert a.records.entries(LESSON_KIND) == []
    async with running(a, tmp_path / "a"):
        await until(lambda: len(a.records.entries(LESSON_KIND)) == 1)


def _stored_under(folder: Path) -> bytes:
    return b"".join(path.read_bytes() for path in folder.rglob("hive.db*"))


def _made(folder: Path) -> Path:
    folder.mkdir(exist_ok=True)
    return folder


async def test_forgetting_an_own_lesson_withdraws_its_record_permanently(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        await here.observe([seen(1), seen(2, "pytest x", "approve")])
        await until(lambda: len(there.lessons()) == 2)
        forgotten = await forget(here, next(x.lesson for x in here.lessons() if x.stance == "deny"))
        assert forgotten.pattern == "git push --force *"
        assert [x.pattern for x in here.lessons()] == ["pytest *"]
        await until(lambda: [x.pattern for x in there.lessons()] == ["pytest *"])
        assert await here.observe([seen(1), seen(3), seen(4, at_ms=mesh.wall_ms + 99)]) == 0
        assert here.status()["forgotten"] == 1
    async with running(a, tmp_path / "a") as again:
        assert await again.observe([seen(1), seen(5)]) == 0
        assert [x.pattern for x in again.lessons()] == ["pytest *"]


async def test_nothing_of_a_forgotten_lesson_is_left_in_the_files(tmp_path: Path) -> None:
    """SQLite keeps deleted rows in free space and in its log."""
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(number, f"deploy-mark-{number} now") for number in range(200)])
        await here.publish_now()
        await forget(here, next(lesson.lesson for lesson in here.lessons() if "mark-7 " in lesson.pattern))
        held = b"".join(path.read_bytes() for path in (tmp_path / "a").iterdir())
        assert b"mark-8 " in held
        assert b"mark-7 " not in held


async def test_a_forgotten_lesson_stays_so_when_an_older_database_comes_back(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(1)])
        await until(lambda: bool(a.records.entries(LESSON_KIND)))
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    async with running(a, tmp_path / "a") as here:
        await forget(here, here.lessons()[0].lesson)
    async with running(a, tmp_path / "backup") as restored:
        assert restored.lessons() == []
        assert await restored.observe([seen(1), seen(2)]) == 0
        await restored.publish_now()
        assert a.records.entries(LESSON_KIND) == []


async def test_an_interrupted_forget_is_completed_at_the_next_start(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(1)])
        await until(lambda: bool(a.records.entries(LESSON_KIND)))
        key = here.lessons()[0].key
    database = Database(tmp_path / "a" / "hive.db", store.SCHEMA)
    database.write_now(lambda c: mark_store.forget(c, {key: mesh.wall_ms}))
    database.close()
    async with running(a, tmp_path / "a") as again:
        assert again.lessons() == []
        await until(lambda: a.records.entries(LESSON_KIND) == [])


async def test_a_lesson_by_hand_counts_sets_the_stance_and_restores_a_forgotten_lesson(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        await here.observe([seen(n, "make deploy", "approve", project="") for n in range(3)])
        lesson = await here.teach(Statement("ask\n first ", "deny", "exec_command", "make deploy"))
        assert (lesson.stance, lesson.positive, lesson.negative, lesson.tool, lesson.scope) == (
            "deny",
            3,
            1,
            "Bash",
            "global",
        )
        await until(lambda: [x.stance for x in there.lessons()] == ["deny"])
        assert there.show(lesson.lesson)["machines"][0]["text"] == "ask first"
        await forget(here, lesson.lesson)
        await until(lambda: there.lessons() == [])
        mesh.wall_ms += 1000
        again = await here.teach(Statement("", "deny", "Bash", "make deploy"))
        assert (again.lesson, again.positive, again.negative) == (lesson.lesson, 0, 1)
        await until(lambda: len(there.lessons()) == 1)
        pattern = await here.teach(Statement("", "approve", "Bash", "npm run *", "app"))
        assert (pattern.pattern, pattern.scope) == ("npm run *", "project:app")
    async with running(a, tmp_path / "a") as restarted:
        assert {x.pattern for x in restarted.lessons()} == {"make deploy", "npm run *"}


@pytest.mark.parametrize(
    ("tool", "subject", "verdict", "text", "project"),
    [
        ("Bash", "*", "deny", "", ""),
        ("Bash", "bash *", "deny", "", ""),
        ("Bash", "", "deny", "", ""),
        ("Bash", "make x", "maybe", "", ""),
        ("Bash", "make x", "deny", "x" * 1025, ""),
        ("B ash", "make x", "deny", "", ""),
        ("Bash", "make x", "deny", "", "A b"),
        ("Bash", "l\u200bs", "deny", "", ""),
        ("ghp_a1B2a1B2a1B2", "x", "deny", "", ""),
        ("Bash", "run --token abc123 *", "deny", "", ""),
    ],
)
async def test_an_invalid_lesson_by_hand_is_a_usage_error(
    tmp_path: Path, tool: str, subject: str, verdict: str, text: str, project: str
) -> None:
    async with running(FakeMesh().node("a", "me"), tmp_path / "a") as here:
        with pytest.raises(Usage) as caught:
            await here.teach(Statement(text, verdict, tool, subject, project))  # type: ignore[arg-type]
        assert "\n" not in caught.value.message
        assert here.lessons() == []


async def test_ids_that_name_no_lesson_or_several_are_usage_errors(tmp_path: Path) -> None:
    async with running(FakeMesh().node("a", "me"), tmp_path / "a") as here:
        await here.observe([seen(n, f"make t{n}") for n in range(40)])
        for prefix in ("", "-", "0", "zzzzzzzzz"):
            with pytest.raises(Usage):
                here.show(prefix)
        first = here.lessons()[0].lesson[0]
        several = [x for x in here.lessons() if x.lesson.startswith(first)]
        if len(several) > 1:
            with pytest.raises(Usage, match="lessons have an id that starts with"):
                await forget(here, first)
        assert here.show(several[0].lesson.upper())["lesson"] == several[0].lesson


async def test_the_decisions_of_one_round_are_published_together_at_its_end(
    tmp_path: Path, mock_clock: trio.testing.MockClock
) -> None:
    """The clock stands still, so no pause can end by itself."""
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        await trio.testing.wait_all_tasks_blocked()
        published = b.records.changes({LESSON_KIND})
        for number in range(20):
            await here.observe([seen(number)])
        assert a.records.publications == 0
        mock_clock.jump(curator_room.ROUND_PERIOD_S)
        await published.receive()
        await there.reconcile()
        assert (there.lessons()[0].negative, a.records.publications) == (20, 1)


async def test_only_the_newest_units_are_published(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(curator_room, "PUBLISHED_MAX", 5)
    mesh = FakeMesh()
    a, b = mesh.node("a", "me"), mesh.node("b", "me")
    async with running(a, tmp_path / "a") as here, running(b, tmp_path / "b") as there:
        await here.observe([seen(n, f"make t{n}") for n in range(9)])
        await until(lambda: len(there.lessons()) == 5)
        assert {x.pattern for x in there.lessons()} == {f"make t{n}" for n in range(4, 9)}
        assert len(here.lessons()) == 9


async def test_many_observations_are_kept_in_batches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(curator_room, "BATCH_MAX", 20)
    async with running(FakeMesh().node("a", "me"), tmp_path / "a") as here:
        assert await here.observe([seen(n) for n in range(41)]) == 41
        assert await here.observe([]) == 0
        assert here.lessons()[0].negative == 41


async def test_lower_counters_of_a_restored_database_are_not_published(tmp_path: Path) -> None:
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(1)])
        await here.publish_now()
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    mesh.wall_ms += 60_000
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(n) for n in range(2, 6)])
        await here.publish_now()
    mesh.wall_ms += 60_000
    async with running(a, tmp_path / "backup") as restored:
        assert restored.lessons()[0].negative == 5
        await restored.observe([seen(n) for n in range(1, 6)])
        assert restored.lessons()[0].negative == 5, "the same transcripts read again count nothing twice"
        await restored.observe([seen(6)])
        assert restored.lessons()[0].negative == 6


async def test_a_machine_that_may_not_publish_keeps_learning_and_stays_up(tmp_path: Path) -> None:
    """The mesh refuses records of a machine without the right to write; the node logs that and goes on."""
    mesh = FakeMesh()
    viewer, other = mesh.node("v", "me", roles=("viewer",)), mesh.node("o", "me")
    async with running(viewer, tmp_path / "v") as here, running(other, tmp_path / "o") as there:
        await here.observe([seen(1)])
        await here.publish_now()
        assert [x.state for x in here.lessons()] == ["mine"]
        assert there.lessons() == []
        assert await here.observe([seen(2)]) == 1


async def test_a_refused_publication_is_tried_again(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hive.knowledge.job.RETRY_S", 0.01)
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    a.records.refuse = Refused("not now")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(1)])
        await until(lambda: "could not be published" in caplog.text)
        assert a.records.entries(LESSON_KIND) == []
        a.records.refuse = None
        await until(lambda: len(a.records.entries(LESSON_KIND)) == 1)


async def test_feeding_lessons_back_thirty_times_changes_nothing(tmp_path: Path) -> None:
    """Reading the same decisions again, with recalled text around them, adds no entry and no support."""
    mesh = FakeMesh()
    a = mesh.node("a", "me")
    async with running(a, tmp_path / "a") as here:
        await here.observe([seen(1), seen(2)])
        first = here.lessons()
        for _ in range(30):
            await here.observe([seen(1), seen(2)])
        assert here.lessons() == first
