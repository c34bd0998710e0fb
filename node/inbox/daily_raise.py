"""The one raise of a limit that this machine's phones behind a relay have each day, all of them together."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import date

from mesh.base.clock import Now
from mesh.base.errors import Refused, Usage
from node.base.storage.state_file import StateFile

USED_UP = "through a relay, a limit can be raised only once a day; use one of your machines"


class DailyRaise:
    """Stores the local date of the last such raise."""

    def __init__(self, gate_dir: str, clock: Callable[[], Now]) -> None:
        self._clock = clock
        self._file = StateFile(f"{gate_dir}/raised.json", "", lambda kept: str(kept["day"]), lambda day: {"day": day})

    def _today(self) -> str:
        return date.fromtimestamp(self._clock().wall_ms / 1000).isoformat()

    @property
    def is_used(self) -> bool:
        """True until the day of the last raise has ended."""
        return self._file.state == self._today()

    def _take(self, last_day: str) -> str:
        if last_day == self._today():
            raise Refused(USED_UP, reason="rights")
        return self._today()

    @asynccontextmanager
    async def use(self) -> AsyncIterator[None]:
        """Use today's raise for the answer in the block. Only a refusal gives it back; a lost reply may hide a yes.

        Raises:
            Refused, OurFault: It is used already, or cannot be stored.
        """
        await self._file.change(self._take)
        try:
            yield
        except (Refused, Usage):
            await self._file.save("")
            raise
