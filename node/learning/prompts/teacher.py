"""Builds curricula from this machine's view."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING

import trio

from hive.advice.curriculum import Curriculum, Sources, Work, build_curriculum, ranked_quotes, tellable
from hive.advice.trigger import trigger_of
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Contribution
from hive.sharing.selection import reason_to_stay
from hive.unit import LESSON
from mesh.base.names import NodeId
from mesh.base.ports import Directory
from node.base import replies
from node.base.peers.rights import SPEAK, RightSettings, may
from node.learning.prompts.same_repository import RepositoryLessons

if TYPE_CHECKING:
    from hive.advice.lesson_block import Quote

BUILDING_MAX = 2
"""Curricula that are built at the same time; further ones wait."""
TRIGGERS_MAX = 500
"""Lessons that are told at calls; the weakest further ones only at the start of a session."""


def triggers_of(parts: Iterable[Contribution]) -> dict[str, list[str]]:
    """Return the triggers of lessons by key, as hooks read them."""
    found = [(part.key.hex(), list(trigger_of(part.unit.text))) for part in parts]
    return dict([one for one in found if any(one[1])][:TRIGGERS_MAX])


class Teacher:
    """The source of all lessons that enter a prompt.

    Args:
        curator: Has the lessons and their acceptances.
        directory: Lists the members of the mesh.
        count_max: Returns the number of lessons for one prompt; 0 if they are switched off.
        answerers: Returns the machines of ``sessions.answer_from``.

    Attributes:
        on_told: Gets the ids of the lessons with which a task starts.
        gate_dir: Has the repositories behind project names; without it, lessons go by name.
        on_unstated: Gets the projects with accepted lessons that state no repository.
        repeats_of: Returns by a lesson's id how often the person said it, if a model has counted that.
        works: Tells by a lesson's id that the person has stopped repeating it.
    """

    def __init__(
        self,
        curator: Curator,
        directory: Directory,
        count_max: Callable[[], int],
        answerers: Callable[[], Sequence[NodeId]],
    ) -> None:
        self._curator = curator
        self._directory = directory
        self.count_max = count_max
        self._answerers = answerers
        self.on_told: Callable[[Sequence[str]], None] = lambda _: None
        self.gate_dir = ""
        self.on_unstated: Callable[[frozenset[str]], None] = lambda _: None
        self.repeats_of: Callable[[str], replies.LessonRepeats | None] = lambda _: None
        self.works: Callable[[str], bool] = lambda _: False
        self._threads = trio.CapacityLimiter(BUILDING_MAX)

    async def curriculum(
        self, find_work: Callable[[], Work], requester: NodeId | None = None, *, chosen: Sequence[bytes] = ()
    ) -> Curriculum:
        """Build the curriculum of a session, or of a task that a machine requested; ``find_work`` runs in a thread.

        Another person's task gets nothing. An acceptance on an own requester counts, since that writes the prompt
        anyway. A task's output goes back to it, so the task gets no lesson that must stay on this machine.
        With ``chosen``, only these lessons are considered.
        """
        curator, count_max = self._curator, self.count_max()
        if (sources := self._sources(requester)) is None:
            return Curriculum()
        accepted = list(curator.acceptance_times())

        def build() -> Curriculum:
            work, own = self._for_repository(find_work(), sources)
            lessons = filter(None, map(curator.view.lesson, chosen or accepted))
            return build_curriculum(lessons, work, own, count_max, curator.view.viewpoint().now_ms)

        found = await trio.to_thread.run_sync(build, abandon_on_cancel=True, limiter=self._threads)
        if requester is not None:
            self.on_told(found.lessons)
        return found

    async def quotes(self) -> list[Quote]:
        """Quote the lessons of all projects that the sessions of this machine can get, the best first."""
        if (sources := self._sources(None)) is None:
            return []
        view = self._curator.view
        lessons = filter(None, map(view.lesson, self._curator.acceptance_times()))
        return await trio.to_thread.run_sync(ranked_quotes, lessons, sources, view.viewpoint().now_ms)

    async def tellable(self, find_work: Callable[[], Work], count_max: int) -> list[bytes]:
        """List the keys of the lessons that a task of this machine could get now, on whichever machine it runs."""
        if (sources := self._sources(self._directory.me.node)) is None:
            return []

        def find() -> list[bytes]:
            work, own = self._for_repository(find_work(), sources)
            lessons = self._curator.view.lessons(scopes=work.scopes)
            return [part.key for part in tellable(lessons, own)[:count_max]]

        return await trio.to_thread.run_sync(find, abandon_on_cancel=True, limiter=self._threads)

    async def accepted(self) -> list[Contribution]:
        """List the lessons in words that the sessions of this machine can get, the strongest first."""
        if (sources := self._sources(None)) is None:
            return []
        parts = await trio.to_thread.run_sync(lambda: tellable(self._curator.view.lessons(LESSON), sources))
        self.on_unstated(frozenset(part.unit.topic.project for part in parts if not part.unit.repository) - {""})
        return parts

    async def at_calls(self, find_work: Callable[[], Work], requester: NodeId) -> dict[str, tuple[list[str], str]]:
        """Return trigger and quoted text by key, for a task's hook, which cannot ask the node."""
        if (sources := self._sources(requester)) is None:
            return {}

        def find() -> dict[str, tuple[list[str], str]]:
            work, own = self._for_repository(replace(find_work(), files=()), sources)
            view = self._curator.view
            lessons = {one.key.hex(): one for one in view.lessons(LESSON, work.scopes)}
            return {
                key: (trigger, build_curriculum([lessons[key]], work, own, 1, view.viewpoint().now_ms).text)
                for key, trigger in triggers_of(tellable(lessons.values(), own)).items()
            }

        return await trio.to_thread.run_sync(find, abandon_on_cancel=True, limiter=self._threads)

    def _for_repository(self, work: Work, sources: Sources) -> tuple[Work, Sources]:
        """Add the lessons of a repository's clones, and leave out those of its namesakes. Blocks."""
        if not self.gate_dir or work.repository is None:
            return work, sources
        own = RepositoryLessons(self.gate_dir, work.project, work.repository)

        def may_tell(part: Contribution) -> bool:
            lesson = self._curator.view.lesson(part.key)
            return lesson is not None and own.has_content(lesson, part.unit.content_id) and sources.may_tell(part)

        return replace(work, other_names=own.names), replace(sources, may_tell=may_tell)

    def speakers(self, requester: NodeId | None = None) -> set[NodeId]:
        """List the other machines whose acceptance counts here."""
        named = [*self._answerers(), *filter(None, [requester])]
        me, settings = self._directory.me, RightSettings(named)
        return {node for node in named if may(SPEAK, me, self._directory.member(node), settings)}

    def _sources(self, requester: NodeId | None) -> Sources | None:
        """Decide whose lessons may be told; None if none may."""
        curator, me, speakers = self._curator, self._directory.me, self.speakers(requester)
        if not self.count_max() or not len(curator.view) or (requester is not None and requester not in speakers):
            return None
        policy = curator.peers.sharing.policy() if requester else None

        def is_accepted(part: Contribution) -> bool:
            return bool(speakers) and not speakers.isdisjoint(curator.accepted_by(part.unit))

        def may_tell(part: Contribution) -> bool:
            return policy is None or part.author != me.node or not reason_to_stay(part.unit, policy)

        return Sources(
            cache(curator.peers.owner_name), cache(curator.peers.node_name), is_accepted, may_tell, self.works
        )
