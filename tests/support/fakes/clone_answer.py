"""Stores parts of a clone's answer for tests that have a task context and no command line."""

from __future__ import annotations

from pathlib import Path

from node.base.git.repository import find_repository
from node.tasks.requester.files.clone_answer import edit_answer
from node.tasks.state.context import TaskContext


async def answer_clone(context: TaskContext, folder: Path, /, **fields: object) -> None:
    """Replace some fields of the answer of the clone around a folder."""
    repository = await find_repository(context.own_git, folder)
    assert repository is not None
    async with edit_answer(context, repository) as answer:
        for name, value in fields.items():
            setattr(answer, name, value)
