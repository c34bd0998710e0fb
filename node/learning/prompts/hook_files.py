"""Keeps the files from which hooks read the accepted lessons and their triggers."""

from __future__ import annotations

import logging
from typing import Any

import trio

from hive.knowledge.curator import Curator
from mesh.base.errors import MeshError
from mesh.base.throttle import throttle
from node.base.storage.state_file import StateFile
from node.hooks.protocol import LESSONS_FILE, TRIGGERS_FILE
from node.learning.prompts.teacher import Teacher, triggers_of

REFRESH_S = 300.0
"""Seconds without a change after which the lessons are ranked anew, and a failed write is repeated."""

_log = logging.getLogger(__name__)


class HookFiles:
    """Their only writer. Without lessons there is no file, and hooks do no work."""

    def __init__(self, teacher: Teacher, curator: Curator, gate_dir: str) -> None:
        self._teacher, self._curator = teacher, curator
        self.triggers = StateFile[dict[str, list[str]]](
            f"{gate_dir}/{TRIGGERS_FILE}",
            {},
            lambda fields: dict(fields["triggers"]),
            lambda triggers: {"triggers": triggers} if triggers else None,
        )
        self._lessons = StateFile[dict[str, Any] | None](f"{gate_dir}/{LESSONS_FILE}", None, dict, lambda state: state)
        self._writing = trio.Lock()

    async def run(self) -> None:
        """Follow the changes for which no command waits, such as those of other machines, until cancelled."""
        with self._curator.changes() as changes:
            while True:
                began_s = trio.current_time()
                await self.write()
                await throttle(0.2 + 10 * (trio.current_time() - began_s))
                with trio.move_on_after(REFRESH_S):
                    await changes.receive()

    async def write(self) -> None:
        """Store what may be told now."""
        async with self._writing:  # Else an older state could be written last.
            quotes = await self._teacher.quotes()
            triggers = triggers_of(await self._teacher.accepted())
            lessons = {"quotes": quotes, "count_max": self._teacher.count_max()} if quotes else None
            try:
                await self._lessons.save(lessons, if_changed=not self._lessons.damaged)
                await self.triggers.save(triggers, durable=False, if_changed=not self.triggers.damaged)
            except MeshError as error:
                # The old file may have a lesson that has ended. Deleting it works on a full disk too.
                _log.warning("sessions get no lessons for now: %s", error.message)
                await self._lessons.save(None)
