"""Handlers of ``hive``, and the transfer of decisions from agent sessions to the hive."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import trio

from hive.knowledge.curator import Curator
from hive.knowledge.lessons import Lesson
from hive.unit import APPROVE, DENY, Observation
from mesh.base.clock import rfc3339
from mesh.base.errors import Damaged, OurFault
from node.control.call import Call
from node.control.server import VerbHandler
from node.sessions.transcripts.store import PromptDecision
from node.sessions.watcher import Watcher

DECISIONS_AT_ONCE = 200
RETRY_S = 10.0
"""Seconds until decisions that could not be stored are tried again."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class HiveHandlers:
    """Handlers of ``hive``.

    Attributes:
        taking: Held while decisions are transferred, so that none is transferred twice.
    """

    curator: Curator
    watcher: Watcher
    taking: trio.Lock

    def by_name(self) -> dict[str, VerbHandler]:
        """Return the handlers by the names of their operations."""
        return {"hive.status": self.status, "hive.lessons": self.lessons, "hive.show": self.show, "hive.learn": self.learn, "hive.forget": self.forget}

    async def status(self, call: Call) -> object:
        """Count the decisions and lessons."""
        found = self.curator.status()
        return {**found, "last_learned": rfc3339(found["last_learned"])}

    async def lessons(self, call: Call) -> object:
        """List all lessons, strongest first."""
        return [_shown(lesson) for lesson in self.curator.lessons()]

    async def show(self, call: Call) -> object:
        """Return one lesson, with the machines it comes from."""
        found: dict[str, Any] = self.curator.show(call.text("lesson", bytes_max=64))
        return {
            **found,
            "last_observed": rfc3339(found["last_observed"]),
            "machines": [{**m, "last_observed": rfc3339(m["last_observed"])} for m in found["machines"]],
            "examples": [{**e, "at": rfc3339(e["at"])} for e in found["examples"]],
        }

    async def learn(self, call: Call) -> object:
        """Read this machine's sessions now, and store the decisions in them."""
        report = await self.watcher.scan_once()
        while report.more:
            report = await self.watcher.scan_once()
        return {"learned": await self.take_decisions(), **_counts(self.curator.status())}

    async def forget(self, call: Call) -> object:
        """Delete a lesson on this machine for good."""
        forgotten = await self.curator.forget(call.text("lesson", bytes_max=64))
        await self.watcher.erase_deleted()
        return {**_shown(forgotten), "state": "muted"}

    async def take_decisions(self) -> int:
        """Transfer all waiting decisions to the hive; each is acknowledged only after the hive has stored it.

        Returns:
            The number of decisions that were new to the hive.
        """
        new = 0
        async with self.taking:
            while waiting := self.watcher.decisions(DECISIONS_AT_ONCE):
                new += await self.curator.observe(observations_of(waiting))
                await self.watcher.take_decisions(waiting)
        return new

    async def run_learning(self, changed: trio.MemoryReceiveChannel[None]) -> None:
        """Transfer new decisions to the hive after each change of a session, until cancelled.

        Args:
            changed: Receives a notification after each change of a session.
        """
        while True:
            try:
                await self.take_decisions()
            except (OurFault, Damaged) as fault:
                log.error("decisions could not be stored: %s", fault.message)
                await trio.sleep(RETRY_S)
                continue
            await changed.receive()


def observations_of(decisions: Sequence[PromptDecision]) -> list[Observation]:
    """Convert decisions from sessions to the hive's type."""
    return [
        Observation(d.source_id, d.agent, d.session, d.project, d.tool, d.subject, APPROVE if d.verdict == APPROVE else DENY, d.at_ms, d.cwd)
        for d in decisions
    ]


def _shown(lesson: Lesson) -> dict[str, object]:
    return {**lesson.shown(), "last_observed": rfc3339(lesson.last_observed)}


def _counts(status: dict[str, Any]) -> dict[str, object]:
    return {"observations": status["observations"], "units": status["units"]}
