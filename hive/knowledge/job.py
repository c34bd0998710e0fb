"""Background work that runs on request, and is retried after errors of the mesh or the disk."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

import trio

from mesh.base.errors import MeshError
from mesh.base.throttle import throttle

RETRY_S = 10.0
"""Pause after an error, before the work is tried again."""
_log = logging.getLogger(__name__)


class Job:
    """Work of which one run serves all earlier requests; ``failure`` is logged once when it begins to fail."""

    def __init__(self, failure: str, work: Callable[[], Awaitable[None]]) -> None:
        self._failure = failure
        self._work = work
        self._asked = trio.Event()
        self._lock = trio.Lock()
        self._is_failing = False

    def ask(self) -> None:
        """Request a run."""
        self._asked.set()

    async def do(self) -> None:
        """Run the work now, after a run that is under way; raises what it raises."""
        async with self._lock:
            await self._work()

    async def wait_idle(self) -> None:
        """Wait for the end of a run that is under way."""
        async with self._lock:
            return

    async def attempt(self) -> None:
        """Run the work now; an error requests another run."""
        try:
            await self.do()
            self._is_failing = False
        except MeshError as error:
            if not self._is_failing:
                _log.warning("%s, and it is tried again: %s", self._failure, error.kind)
            self._is_failing = True
            self.ask()

    async def run(self, pause_s: float) -> None:
        """Serve requests until cancelled, with a pause after each run."""
        while True:
            await self._asked.wait()
            self._asked = trio.Event()
            try:
                await self.attempt()
            except BaseException:
                self.ask()  # For a supervisor's next run.
                raise
            if self._is_failing:
                await trio.sleep(RETRY_S)
            else:
                await throttle(pause_s)
