"""Counts the sessions in which the person said a lesson, before and since its acceptance."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from hive.knowledge.curator import Curator
from hive.unit import Unit, short_id_of
from node.base import replies
from node.base.storage.state_file import typed_file

SESSIONS_MAX = 400
"""The latest sessions that count for a lesson, before its acceptance and again since."""
ENOUGH = 3
"""Sessions since the acceptance from which the counts allow a judgement."""
REPEATS_MIN, LATEST = 2, 10
"""A lesson is still repeated if the person said it in so many of the latest sessions that got it."""


class ReadSession(NamedTuple):
    """A session that a model has read, with the time of its first message and the lessons with which it began."""

    first_ms: int
    lessons: Collection[str]


class Effect(msgspec.Struct, frozen=True):
    """What is known of one lesson.

    Attributes:
        before: By the mark of a session from before the acceptance, whether the person said the lesson there.
        since: The same for the sessions that began with the lesson.
        wording: A clearer text that the model proposed, or empty.
        command: A command that it proposed as a trigger, or empty.
        is_answered: The person has answered the item about its repeats.
        is_replaced: Another lesson has taken its place.
    """

    before: dict[str, bool] = {}
    since: dict[str, bool] = {}
    wording: str = ""
    command: str = ""
    is_answered: bool = False
    is_replaced: bool = False

    @property
    def is_still_repeated(self) -> bool:
        """The lesson has not helped."""
        return sum(list(self.since.values())[-LATEST:]) >= REPEATS_MIN

    def with_sessions(
        self, sessions: Mapping[str, ReadSession], said: set[str], lesson: str, until_ms: float
    ) -> Effect:
        """Count sessions by their marks. One that began after ``until_ms`` without the lesson says nothing."""
        before, since = dict(self.before), dict(self.since)
        for mark, session in sessions.items():
            if lesson in session.lessons:
                since[mark] = since.get(mark, False) or mark in said
            elif session.first_ms < until_ms and mark not in since:
                before[mark] = before.get(mark, False) or mark in said
        return replace(self, before=_latest(before), since=_latest(since))


def _latest(sessions: dict[str, bool]) -> dict[str, bool]:
    return dict(list(sessions.items())[-SESSIONS_MAX:])


class LessonEffects:
    """The counts of this machine's sessions, by the ids of their lessons."""

    def __init__(self, curator: Curator, path: str) -> None:
        self._curator = curator
        self._file = typed_file(path, {}, dict[str, Effect], "lessons")

    def all(self) -> Mapping[str, Effect]:
        """Return them."""
        return self._file.state

    def repeats_of(self, lesson: str) -> replies.LessonRepeats | None:
        """Return a lesson's counts; None if no model has looked for it."""
        effect = self._file.state.get(lesson)
        if effect is None:
            return None
        return {
            "said_before": sum(effect.before.values()),
            "read_before": len(effect.before),
            "said_since": sum(effect.since.values()),
            "read_since": len(effect.since),
            "is_enough": len(effect.since) >= ENOUGH or effect.is_still_repeated,
        }

    def works(self, lesson: str) -> bool:
        """Tell whether sessions got a lesson, and the person did not have to repeat it."""
        effect = self._file.state.get(lesson, Effect())
        return bool(effect.since) and not effect.is_still_repeated

    async def change(self, unit: Unit, changed: Callable[[Effect], Effect]) -> None:
        """Change what is known of a lesson."""
        lesson = short_id_of(unit.topic.key)
        await self._file.change(lambda effects: effects | {lesson: changed(effects.get(lesson, Effect()))})

    async def count(self, unit: Unit, sessions: Mapping[str, ReadSession], said: set[str]) -> None:
        """Count the sessions of one reading for a lesson; ``said`` has the marks of those that ask for it."""
        until_ms = float("inf")
        if self._curator.accepted_by(unit):
            until_ms = self._curator.acceptance_times()[unit.topic.key]
        lesson = short_id_of(unit.topic.key)
        await self.change(
            unit, partial(Effect.with_sessions, sessions=sessions, said=said, lesson=lesson, until_ms=until_ms)
        )

    async def pass_on(self, old: Unit, new: Unit) -> None:
        """Count all sessions of a reworded lesson as before its new text."""
        if effect := self._file.state.get(short_id_of(old.topic.key)):
            await self.change(new, lambda own: replace(own, before=own.before | effect.before | effect.since))
            await self.change(old, partial(replace, is_replaced=True))

    async def drop_removed(self) -> None:
        """Delete what is known of lessons that no longer exist."""
        view = self._curator.view
        await self._file.change(
            lambda effects: {lesson: effect for lesson, effect in effects.items() if view.starting_with(lesson)},
            if_changed=True,
        )
