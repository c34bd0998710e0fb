"""Keeps the best few of this machine's suggested lessons in the inbox, and applies the answers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

import msgspec
import trio

from hive.advice.trigger import trigger_of, with_trigger
from hive.knowledge import store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from hive.observation.corrections import is_lasting
from hive.sharing.selection import reason_to_stay
from hive.unit import LESSON, SHORT_CHARS, Unit
from mesh.base.db import Connection
from mesh.base.errors import Refused
from mesh.base.names import base32
from node.base.messages.inbox import EDIT, PROPOSAL
from node.base.storage.state_file import StateFile
from node.inbox.sources.questions import Question

WEEKLY_MAX = 5
"""Suggested lessons that enter the inbox in seven days; each yes makes room for one more, up to twice as many."""
FOR_SINGLE_SESSIONS = 3
"""The first places of a week, which a lesson from a single session may take."""
WEEK_MS = 7 * store.DAY_MS
EDIT_BYTES_MIN = 12
"""Bytes from which an answer is a new text; a shorter one, such as "yes", was not meant as that."""
ACCEPT, REJECT = "accept", "reject"


class Box(Protocol):
    """The inbox's questions."""

    async def ask_person(self, question: Question) -> str:
        """Open a question, unless it is open."""

    def withdraw(self, key: str) -> None:
        """Close a question."""


class _Candidate(NamedTuple):
    unit: Unit
    sessions: int
    example: str


class LessonProposals:
    """Proposes each lesson once, for a week.

    Args:
        curator: Has the lessons.
        box: Shows the proposals.
        path: File with the time at which each lesson was proposed.
        has_model: Tells whether a model reads corrections; then they are proposed only in its words.
    """

    def __init__(self, curator: Curator, box: Box, path: str, has_model: Callable[[], bool]) -> None:
        self._curator, self._box, self._has_model = curator, box, has_model
        self._file = StateFile[dict[str, int]](
            path,
            {},
            lambda fields: msgspec.convert(fields["lessons"], dict[str, int]),
            lambda times: {"lessons": times},
        )
        self._open: dict[str, bytes] = {}
        self._lock = trio.Lock()

    async def show(self, *, is_on: bool = True) -> None:
        """Bring the inbox up to date."""
        async with self._lock:
            own = {_id(unit): unit for unit in self._curator.own_units() if unit.category == LESSON and unit.text}
            units = [unit for unit in own.values() if is_on and self._waits(unit)]
            waiting = await self._curator.database.write(partial(self._candidates, units)) if units else {}
            now_ms, times = self._curator.view.viewpoint().now_ms, self._file.state
            recent = [name for name, at_ms in times.items() if abs(now_ms - at_ms) < WEEK_MS]
            accepted = sum(bool(self._curator.accepted_by(own[name])) for name in recent if name in own)
            places, new = WEEKLY_MAX + min(accepted, WEEKLY_MAX), list[str]()
            for name, one in waiting.items():
                if name not in times and len(recent) + len(new) < (places if one.sessions > 1 else FOR_SINGLE_SESSIONS):
                    new.append(name)
            kept = {name: at_ms for name, at_ms in times.items() if name in own or name in recent}
            await self._file.save(kept | dict.fromkeys(new, now_ms), if_changed=True)
            wanted = {name: waiting[name] for name in (*recent, *new) if name in waiting}
            for name in self._open.keys() - wanted.keys():
                self._box.withdraw(f"lesson {name}")
                del self._open[name]
            for name, one in wanted.items():
                if self._open.get(name) != one.unit.content_id:  # A new count alone must not change the item's id.
                    await self._box.ask_person(self._question(one))
                    self._open[name] = one.unit.content_id

    def _waits(self, unit: Unit) -> bool:
        lesson = self._curator.view.lesson(unit.topic.key)
        return lesson is not None and lesson.state in ("suggested", "trial") and not self._curator.accepted_by(unit)

    def _candidates(self, units: list[Unit], connection: Connection) -> dict[str, _Candidate]:
        """Rank lessons by their sessions. A bare correction needs two, or words that make it a lasting rule."""
        found = [_Candidate(unit, *store.evidence_for(connection, unit.topic.key)) for unit in units]
        found.sort(key=lambda one: (-one.sessions, -one.unit.last_observed_ms, one.unit.text))
        return {
            _id(one.unit): one
            for one in found
            if one.example or (not self._has_model() and one.sessions + is_lasting(one.unit.text) > 1)
        }

    def _question(self, one: _Candidate) -> Question:
        unit, project = one.unit, one.unit.topic.project
        seen = f"Seen in {one.sessions} sessions. " * (one.sessions > 1)
        files = "".join(f"file: {path}\n" for path in unit.files)
        return Question(
            f"lesson {_id(unit)}",
            PROPOSAL,
            f"tell your agents in {project or 'every project'} this lesson ({_id(unit)})?",
            f"{unit.text}\n{files}\n{seen}{one.example or 'A transcript has it as your own words.'}",
            partial(self._settle, unit),
            (ACCEPT, EDIT, REJECT),
            project,
            passes_words=True,
            published=not reason_to_stay(unit, self._curator.peers.sharing.policy()),
        )

    async def _settle(self, unit: Unit, option: str, words: str) -> str:
        key = unit.topic.key
        if option == REJECT:
            await self._curator.set_rejected(key, rejected=True)
            return f"lesson {_id(unit)} is rejected, and is not proposed again"
        if option == ACCEPT:
            await self._curator.accept(key, unit.content_id)
        elif len(words.encode()) < EDIT_BYTES_MIN:
            raise Refused(f"answer with {ACCEPT}, {REJECT}, or the lesson's new text", reason="answers")
        else:
            text = words if any(trigger_of(words)) else with_trigger(*trigger_of(unit.text), words)
            statement = Statement(
                text, project=unit.topic.project, files=unit.files, class_=unit.class_, repository=unit.repository
            )
            unit = (await self._curator.teach(statement)).unit
            if unit.topic.key != key:
                await self._curator.set_rejected(key, rejected=True)
        here = self._curator.view.me().name
        return f"agents get lesson {_id(unit)} on {here}, and on the machines whose agents it may answer"


def _id(unit: Unit) -> str:
    return base32(unit.topic.key)[:SHORT_CHARS]
