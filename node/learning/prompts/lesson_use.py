"""Counts how often each lesson was told and whether its failure came again, and retires those that do not help."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec
from msgspec.structs import replace

from hive.advice.trigger import trigger_of
from hive.knowledge.curator import Curator
from hive.unit import short_id_of
from mesh.base.recent import put_newest
from mesh.base.throttle import throttle
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.base.replies import Reply
from node.base.storage.checksummed import digest
from node.base.storage.state_file import typed_file
from node.base.wakeup import Wakeup
from node.hooks.event import HookEvent
from node.learning.prompts.teacher import Teacher

RETIRING_SESSIONS = 3
"""Sessions in a row that were told a lesson at a call and then met its failure again, after which it is retired."""
COUNTED_MAX = 2000
"""Lessons whose use is counted; those told longest ago lose their counts."""
CONTEXTS_MAX = 256
"""Sessions of which the node remembers what they were told; an older one can be told a lesson again."""


class Use(msgspec.Struct, frozen=True):
    """The use of one lesson.

    Attributes:
        latest: For the last sessions that were told it at a call, whether its failure came again.
    """

    told: int = 0
    failed_again: int = 0
    latest: dict[str, bool] = {}
    retired: bool = False


class LessonUse:
    """The counts of this machine. Hooks do not wait for the disk, so a crash can lose the last second of them."""

    def __init__(self, teacher: Teacher, curator: Curator, path: str) -> None:
        self._teacher, self._curator = teacher, curator
        self._file = typed_file(path, {}, dict[str, Use], "lessons")
        self._uses, self._changed = dict(self._file.state), Wakeup()
        self._at_start: dict[tuple[str, ...], set[str]] = {}

    def observe(self, event: HookEvent) -> None:
        """Count the lessons that a hook has told at a start or a prompt."""
        if lessons := event.lessons.split():
            self.told(lessons)
            context = event.agent, event.session, event.subagent
            put_newest(self._at_start, context, {*self._at_start.get(context, ()), *lessons}, CONTEXTS_MAX)

    def told(self, lessons: Iterable[str], at_call_of: tuple[str, ...] = ()) -> None:
        """Count that an agent got lessons; a session that gets one at its start and at a call counts once."""
        for name in lessons:
            use = self._uses.get(name, Use())
            told = use.told + (name not in self._at_start.get(at_call_of, ()))
            latest = {**use.latest, _hashed(at_call_of): False} if at_call_of else use.latest
            use = Use(told, use.failed_again, dict([*latest.items()][-RETIRING_SESSIONS:]))
            put_newest(self._uses, name, use, COUNTED_MAX)
            self._changed.set()

    def failed(self, key: bytes, session: tuple[str, ...], *, was_reminded: bool) -> None:
        """Count a lesson's failure if the session knew the lesson; only a reminder at an earlier call can retire it."""
        name = short_id_of(key)
        if (use := self._uses.get(name)) and (was_reminded or name in self._at_start.get(session, ())):
            latest = {one: failed or (was_reminded and one == _hashed(session)) for one, failed in use.latest.items()}
            self._uses[name] = replace(use, failed_again=use.failed_again + 1, latest=latest)
            self._changed.set()

    async def run(self) -> None:
        """Retire lessons and store the counts, until cancelled."""
        while True:
            for name in [name for name, use in self._uses.items() if sum(use.latest.values()) >= RETIRING_SESSIONS]:
                for lesson in self._curator.view.starting_with(name):
                    await self._curator.trust.mute_lesson(lesson.key, muted=True)
                self._uses[name] = replace(self._uses.get(name, Use()), latest={}, retired=True)
            await self._file.save(dict(self._uses), durable=False, if_changed=True)
            await throttle(1)
            await self._changed.wait()

    async def add_to(self, handler: HandlerOf[Reply], call: Call) -> Reply:
        """Add the use to the lessons that an operation returns."""
        found = await handler(call)
        in_use = {short_id_of(part.key) for part in await self._teacher.accepted()}
        rows: list[Any] = found if isinstance(found, list) else [found]
        for row in rows:
            use = self._uses.get(row["lesson"], Use())
            row["in_use"] = row["lesson"] in in_use or row["state"] == "accepted"
            row["told"], row["retired"] = use.told, use.retired and row["state"] == "muted"
            row["failed_again"] = use.failed_again if trigger_of(row["text"])[1] else None
            row["repeats"] = self._teacher.repeats_of(row["lesson"])
        return found


def _hashed(session: tuple[str, ...]) -> str:
    return digest(" ".join(session))[:12]
