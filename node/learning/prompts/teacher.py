"""Builds curricula from this machine's view."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache

import trio

from hive.advice.curriculum import Curriculum, Sources, Work, build_curriculum, tellable
from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Contribution
from hive.sharing.selection import reason_to_stay
from mesh.base.names import NodeId
from mesh.base.ports import Directory
from node.base.peers.rights import SPEAK, RightSettings, may

BUILDING_MAX = 2
"""Curricula that are built at the same time; further ones wait."""


class Teacher:
    """The source of all lessons that enter a prompt.

    Args:
        curator: Has the lessons and their acceptances.
        directory: Lists the members of the mesh.
        count_max: Returns the number of lessons for one prompt; 0 if they are switched off.
        answerers: Returns the machines of ``sessions.answer_from``.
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
        self._threads = trio.CapacityLimiter(BUILDING_MAX)

    async def curriculum(
        self, find_work: Callable[[], Work], requester: NodeId | None = None, *, chosen: list[bytes] | None = None
    ) -> Curriculum:
        """Build the curriculum of a session, or of a task that a machine requested; ``find_work`` runs in a thread.

        Another person's task gets nothing. An acceptance on an own requester counts, since that writes the prompt
        anyway. A task's output goes back to it, so the task gets no lesson that must stay on this machine.

        An empty ``chosen`` gets the keys of the lessons, even after a cancellation; a further call then looks only at
        these.
        """
        curator, count_max = self._curator, self.count_max()
        if (sources := self._sources(requester)) is None:
            return Curriculum()

        def build() -> Curriculum:
            work = find_work()
            lessons = (
                list(filter(None, map(curator.view.lesson, chosen)))
                if chosen
                else curator.view.lessons(scopes=work.scopes)
            )
            built = build_curriculum(lessons, work, sources, count_max, curator.view.viewpoint().now_ms)
            if chosen == []:
                chosen.extend(built.keys)
            return built

        return await trio.to_thread.run_sync(build, abandon_on_cancel=True, limiter=self._threads)

    async def tellable(self, find_work: Callable[[], Work], count_max: int) -> list[bytes]:
        """List the keys of the lessons that a task of this machine could get now, on whichever machine it runs."""
        if (sources := self._sources(self._directory.me.node)) is None:
            return []

        def find() -> list[bytes]:
            return tellable(self._curator.view.lessons(scopes=find_work().scopes), sources)[:count_max]

        return await trio.to_thread.run_sync(find, abandon_on_cancel=True, limiter=self._threads)

    def _sources(self, requester: NodeId | None) -> Sources | None:
        """Decide whose lessons may be told; None if none may."""
        curator, me = self._curator, self._directory.me
        named = [*self._answerers(), *filter(None, [requester])]
        speakers = {node for node in named if may(SPEAK, me, self._directory.member(node), RightSettings(named))}
        if not self.count_max() or not len(curator.view) or (requester is not None and requester not in speakers):
            return None
        policy = curator.peers.sharing.policy() if requester else None

        def is_accepted(part: Contribution) -> bool:
            return bool(speakers) and not speakers.isdisjoint(curator.accepted_by(part.unit))

        def may_tell(part: Contribution) -> bool:
            return policy is None or part.author != me.node or not reason_to_stay(part.unit, policy)

        return Sources(cache(curator.peers.owner_name), cache(curator.peers.node_name), is_accepted, may_tell)
