"""The lessons that a project has already, and those of them that a model may see."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import islice

import trio

from hive.distil.recurring import KNOWN_MAX
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.knowledge.store import evidence_for, sessions_for
from hive.unit import GLOBAL, LESSON, PERSONAL, scope_of
from node.learning.prompts.same_repository import RepositoryLessons


async def known_lessons(curator: Curator, gate_dir: str, project: str, repository: str) -> list[Lesson]:
    """List the user's own lessons in words, also rejected ones, so that these are not suggested again."""
    own = RepositoryLessons(gate_dir, project, repository)
    lessons = curator.view.lessons(LESSON, {*map(scope_of, own.names), GLOBAL})
    return await trio.to_thread.run_sync(
        lambda: [one for one in lessons if one.mine and one.unit.text and own.has(one)]
    )


def lessons_for_model(
    curator: Curator, known: Sequence[Lesson], provider: str, provider_of: Callable[[str, str], str]
) -> list[Lesson]:
    """Choose the latest lessons for a model: accepted ones, and then those that came of its own provider's sessions.

    A bare correction is no lesson yet, and the model would copy it. ``provider_of`` takes agent and session.
    """

    def is_finished(one: Lesson) -> bool:
        if curator.accepted_by(one.unit):
            return True
        sessions = curator.database.read(sessions_for, key=one.key)
        return {provider_of(*session) for session in sessions} == {provider} and not is_bare(curator, one)

    latest = sorted(known, key=lambda one: (not curator.accepted_by(one.unit), -one.last_observed, one.key))
    shown = islice((one for one in latest if one.unit.class_ != PERSONAL and is_finished(one)), KNOWN_MAX)
    return sorted(shown, key=lambda one: one.unit.text)


def is_bare(curator: Curator, lesson: Lesson) -> bool:
    """Tell whether a lesson only quotes a correction in a session of this machine, and nobody has judged it."""
    sessions, example = curator.database.read(evidence_for, key=lesson.key)
    return lesson.state == "suggested" and sessions > 0 and not example and not curator.accepted_by(lesson.unit)
