"""Keeps the lessons of a project with the repository in which they were learned."""

from __future__ import annotations

from collections.abc import Callable

from hive.knowledge.lessons import Lesson
from node.base.operations.call import Call
from node.base.projects.stored_by_name import LessonsOfRepository


class RepositoryLessons(LessonsOfRepository):
    """The same selection, for the lessons of the view."""

    def has(self, lesson: Lesson) -> bool:
        """Return whether a lesson is of this repository, or of no project."""
        return self.has_content(lesson, lesson.unit.content_id)

    def has_content(self, lesson: Lesson, content_id: bytes) -> bool:
        """Do the same for one machine's text and files of a lesson."""
        return self.includes(lesson.unit.topic.project, lesson.repositories(content_id))


def readable_by(gate_dir: str, call: Call) -> Callable[[Lesson], bool]:
    """Return the test of the lessons that a caller may read: a person all, an agent those of its repository."""
    if call.agent is None:
        return lambda _: True
    return RepositoryLessons(gate_dir, call.agent.project or "", call.agent.repository).has
