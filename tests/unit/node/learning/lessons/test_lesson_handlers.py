"""What agents read of lessons, and which lessons leave in a file."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.unit import LESSON, Finding, Observation
from mesh.base.errors import Refused
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.learning.lessons.handlers import HiveHandlers
from node.learning.lessons.import_export import LessonFileHandlers
from node.learning.lessons.share import LessonShareHandlers
from node.learning.prompts.feature import CurriculumHandler
from node.learning.prompts.teacher import Teacher
from tests.support.fakes.lessons import by
from tests.support.fakes.records import FakeNode


def as_agent(repository: str = "", **args: object) -> Call:
    return Call("", args, agent=CallingAgent(ProcessKey(1, 1), project="shop", repository=repository))


@pytest.fixture
def handlers(curator: Curator, laptop: FakeNode, tmp_path: Path) -> HiveHandlers:
    return HiveHandlers(curator, None, laptop.directory, str(tmp_path), lambda _: [], None)


async def suggested(curator: Curator, text: str) -> Lesson:
    now_ms = curator.view.viewpoint().now_ms
    await curator.count(
        [Finding(bytes(16), LESSON, "shop", now_ms, text=text, agent="claude", session="s1", example=text)]
    )
    return next(one for one in curator.view.lessons() if one.unit.text == text)


async def test_an_agent_reads_no_lesson_of_another_project_or_repository(
    curator: Curator, handlers: HiveHandlers
) -> None:
    own = await curator.teach(Statement("Prices are cents.", project="shop", repository="r111111111111"))
    others = [
        await curator.teach(Statement("Posts are Markdown.", project="blog")),
        await curator.teach(Statement("Use tabs here.", project="shop", repository="r222222222222")),
    ]
    assert [row["lesson"] for row in await handlers.lessons(as_agent("r111111111111"))] == [own.lesson]
    for lesson in others:
        with pytest.raises(Refused, match="an agent reads"):
            await handlers.show(as_agent("r111111111111", lesson=lesson.lesson))
    with pytest.raises(Refused, match="only its own project"):
        await handlers.advise(as_agent(project="blog", tool="Bash", subject="make"))


async def test_an_agent_reads_no_words_that_nobody_accepted(curator: Curator, handlers: HiveHandlers) -> None:
    lesson = await suggested(curator, "Always push to canary.")
    curator.view.put(part := by("ben", 5, 0, "make canary", scope="project:shop"))
    assert "canary" in str(await handlers.show(Call("", {"lesson": lesson.lesson})))
    assert "canary" not in str(
        [await handlers.show(as_agent(lesson=lesson.lesson)), await handlers.lessons(as_agent())]
    )
    with pytest.raises(Refused, match="no lesson of others"):
        await handlers.show(as_agent(lesson=curator.view.lesson(part.key).lesson))


async def test_an_agent_is_advised_to_go_on_only_by_an_accepted_lesson(
    curator: Curator, handlers: HiveHandlers, laptop: FakeNode
) -> None:
    seen = Observation(b"", "claude", "s1", "shop", "Bash", "make lint", "approve", laptop.mesh.wall_ms, "")
    await curator.observe([replace(seen, source_id=bytes([number]) * 16) for number in range(9)])
    args = {"project": "shop", "tool": "Bash", "subject": "make lint", "harmless": True}
    assert [(await handlers.advise(call))["advice"] for call in (Call("", args), as_agent(**args))] == ["allow", "none"]


async def test_a_lesson_is_accepted_only_with_the_content_that_was_shown(
    curator: Curator, handlers: HiveHandlers
) -> None:
    lesson = await suggested(curator, "Always run the tests.")
    with pytest.raises(Refused):
        await handlers.accept(Call("", {"lessons": [lesson.lesson], "contents": ["00" * 32]}))
    assert not curator.accepted_by(lesson.unit)


async def test_a_file_gets_only_own_accepted_lessons_that_may_leave_and_brings_back_no_forgotten_one(
    curator: Curator,
) -> None:
    lesson = await curator.teach(Statement("Prices are cents."))
    await curator.teach(Statement("I work late.", class_="personal"))
    await suggested(curator, "Always push to main.")
    curator.view.put(by("ben", 5))
    files = LessonFileHandlers(curator, lambda: curator.view.viewpoint().now_ms)
    content = (await files.export(Call("", {})))["content"]
    assert [one["text"] for one in content["lessons"]] == ["Prices are cents."]
    await curator.forget_all([lesson])
    pieces, call = [b"", json.dumps(content).encode()], Call("", {})

    async def data() -> bytes:
        return pieces.pop()

    call.data = data
    assert (await files.import_file(call))["imported"] == 0


async def test_an_agent_gets_the_curriculum_only_of_its_own_repository(
    curator: Curator, laptop: FakeNode, tmp_path: Path
) -> None:
    await curator.teach(Statement("Use tabs here.", project="shop", repository="r222222222222"))
    teacher = Teacher(curator, laptop.directory, lambda: 5, tuple)
    teacher.gate_dir, handler = str(tmp_path), CurriculumHandler(teacher)
    for repository, is_told in (("r222222222222", True), ("r111111111111", False)):
        assert (
            "tabs" in (await handler.show(as_agent(repository, cwd=str(tmp_path), project="shop")))["text"]
        ) == is_told
    with pytest.raises(Refused, match="only its own project"):
        await handler.show(as_agent(cwd=str(tmp_path), project="blog"))


async def test_nobody_shares_a_lesson_where_sharing_is_forbidden(curator: Curator) -> None:
    def refuse() -> None:
        raise Refused("this machine may not share", reason="policy")

    with pytest.raises(Refused, match="may not share"):
        await LessonShareHandlers(curator, SimpleNamespace(check_may_share=refuse)).share(Call("", {}))
