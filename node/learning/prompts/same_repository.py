"""Keeps the lessons of a project with the repository in which they were learned."""

from __future__ import annotations

from collections.abc import Callable

from hive.knowledge.lessons import Lesson
from node.base.operations.call import Call
from node.base.projects.clones import read_clones
from node.base.projects.identity import is_same_or_copy
from node.base.projects.stored_by_name import LESSONS, is_stored_for


class RepositoryLessons:
    """Selects the lessons of one repository, or of a folder without one. Its methods block.

    Attributes:
        names: The project's names in all its clones.
    """

    def __init__(self, gate_dir: str, project: str, identity: str) -> None:
        self._gate_dir, self._identity = gate_dir, identity
        self._by_name: dict[str, bool] = {}
        self.names = (project, *read_clones(gate_dir).names_by_origin(project, identity))

    def has(self, lesson: Lesson) -> bool:
        """Return whether a lesson is of this repository, or of no project."""
        return self.has_content(lesson, lesson.unit.content_id)

    def has_content(self, lesson: Lesson, content_id: bytes) -> bool:
        """Do the same for one machine's text and files of a lesson."""
        if not (name := lesson.unit.topic.project):
            return True
        if name not in self.names:
            return False
        if stated := lesson.repositories(content_id):
            return any(is_same_or_copy(one, self._identity) for one in stated)
        if name not in self._by_name:
            self._by_name[name] = is_stored_for(self._gate_dir, name, LESSONS, self._identity)
        return self._by_name[name]


def readable_by(gate_dir: str, call: Call) -> Callable[[Lesson], bool]:
    """Return the test of the lessons that a caller may read: a person all, an agent those of its repository."""
    if call.agent is None:
        return lambda _: True
    return RepositoryLessons(gate_dir, call.agent.project or "", call.agent.repository).has
