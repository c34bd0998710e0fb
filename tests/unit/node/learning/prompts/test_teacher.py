"""The readers of lessons: only the tasks of the same person."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace
from pathlib import Path

from hive.advice.curriculum import Work
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import open_curator
from hive.knowledge.store import SCHEMA
from mesh.base.clock import read_clock
from mesh.base.db import Database
from node.base.messages.agents import AgentReport
from node.learning.prompts.task_lessons import outcome_of
from node.learning.prompts.teacher import Teacher
from node.tasks.state.task import Task
from tests.support.fakes.lessons import Unshared
from tests.support.fakes.machines import Fleet


async def test_lessons_reach_no_task_of_another_person(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path)
    tower, laptop, bens = fleet.machine("tower"), fleet.machine("laptop"), fleet.machine("bens", "ben")

    with closing(Database(tmp_path / "hive.db", SCHEMA)) as database:
        async with open_curator(
            database, tower.records, tower.directory, tower.sealer, read_clock, Unshared()
        ) as curator:
            prices = await curator.teach(Statement("Prices are cents."))
            await curator.teach(Statement("I work late.", class_="personal"))
            teacher = Teacher(curator, tower.directory, lambda: 5, lambda: [bens.node])
            assert (await teacher.curriculum(Work, laptop.node)).lessons == [prices.lesson]
            assert (await teacher.curriculum(Work, bens.node)).text == ""


def test_only_work_that_was_done_counts() -> None:
    task = Task(None, None, None, "failed", 0, agent=AgentReport(output_tokens=9))
    assert [outcome_of(replace(task, state=state)) for state in ("done", "failed", "cancelled", "lost")] == [
        True,
        False,
        None,
        None,
    ]
    assert outcome_of(replace(task, agent=AgentReport())) is None
