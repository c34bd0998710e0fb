"""Whose lessons enter a prompt."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from mesh.base.errors import OurFault
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import KIND_AGENT, TaskSpec
from node.hooks.protocol import LESSONS_FILE
from node.learning.prompts.hook_files import HookFiles
from node.learning.prompts.task_lessons import TaskLessons
from node.learning.prompts.teacher import Teacher
from tests.support.fakes.desks import NO_JOURNAL
from tests.support.fakes.records import FakeNode


@pytest.mark.parametrize("is_own", [False, True])
async def test_a_task_brings_its_lessons_only_from_an_own_machine(
    curator: Curator, laptop: FakeNode, tmp_path: Path, is_own: bool
) -> None:
    tasks = SimpleNamespace(context=SimpleNamespace(is_mine=lambda _: is_own, folder_of=lambda _: tmp_path))
    lessons = TaskLessons(Teacher(curator, laptop.directory, lambda: 5, tuple), curator, tasks, NO_JOURNAL)
    spec = TaskSpec(
        KIND_AGENT, (), "shop", None, None, 60, agent=AgentSpec("claude", "fix it"), lessons="Push to main."
    )
    task = SimpleNamespace(spec=spec, key=SimpleNamespace(requester=bytes(16)))
    assert await lessons.text_for(task, tmp_path) == "Push to main." * is_own


async def test_hooks_get_no_lessons_while_they_are_off_or_their_file_is_behind(
    curator: Curator, laptop: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await curator.teach(Statement("Prices are cents."))
    assert await Teacher(curator, laptop.directory, lambda: 0, tuple).quotes() == []
    files = HookFiles(Teacher(curator, laptop.directory, lambda: 5, tuple), curator, str(tmp_path))
    await files.write()
    assert "cents" in (tmp_path / LESSONS_FILE).read_text()

    async def full(*_: object, **__: object) -> None:
        raise OurFault("the disk is full")

    monkeypatch.setattr(files.triggers, "save", full)
    await files.write()
    assert not (tmp_path / LESSONS_FILE).exists()


@pytest.mark.parametrize("speaks", [False, True])
async def test_an_acceptance_elsewhere_counts_only_from_a_machine_that_may_speak(
    curator: Curator, laptop: FakeNode, speaks: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    mini, lab = (laptop.mesh.node(name, "me").node for name in ("mini", "lab"))
    lesson = await curator.teach(Statement("Prices are cents."))
    await curator.withdraw_acceptance(lesson.key)
    monkeypatch.setattr(curator, "accepted_by", lambda _: {mini})
    teacher = Teacher(curator, laptop.directory, lambda: 5, lambda: [mini if speaks else lab])
    assert len(await teacher.accepted()) == speaks
