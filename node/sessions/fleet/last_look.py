"""Time at which the user last looked at the fleet, on any of their machines.

It travels as one sealed record a machine, and each machine stores the latest time, because the records expire.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

import trio

from mesh.base.db import Database
from mesh.base.errors import MeshError
from mesh.base.ports import Sealer
from mesh.records.kinds import DAY_MS, LAST_LOOK, SKEW_MS
from mesh.replica import store
from mesh.replica.replica import Replica

ABSENCE_MS_MAX = 14 * DAY_MS
"""Time for which an ended session waits for the user's next look; then it is no longer listed."""
LINGER_MS = 4 * 3_600_000
"""Time after a look for which the sessions that it showed can still be opened from other machines."""
STEP_MS = 60_000
"""A look this soon after the last one is not recorded, so that ``watch hivemesh fleet`` writes little."""
CHECK_S = 600.0
_FACT = "last look"
_TIME_BYTES = 8

log = logging.getLogger(__name__)


@dataclass(slots=True)
class LastLook:
    """The user's last look at the fleet.

    Attributes:
        database: The open ``mesh.db``.
        replica: This machine's copy of the records.
        sealer: Encrypts for the user's machines.
    """

    database: Database
    replica: Replica
    sealer: Sealer

    def at_ms(self) -> int:
        """Return the time of the last look, or 0 for never; a time in the future is a wrong clock's, and is ignored."""
        found = [self.sealer.unseal(entry.body, entry.author) for entry in self.replica.entries(LAST_LOOK)]
        times = (
            int.from_bytes(plain[:_TIME_BYTES]) for plain in (*found, store.fact(self.database.reader, _FACT)) if plain
        )
        return max((at_ms for at_ms in times if at_ms <= self.replica.now_ms() + SKEW_MS), default=0)

    async def record(self) -> None:
        """Record that the user looks now.

        Raises:
            OurFault: The disk cannot be written.
        """
        now_ms = self.replica.now_ms()
        if now_ms - self.at_ms() >= STEP_MS:
            await self._store(now_ms)
            await self.replica.publish(LAST_LOOK, b"look", self.sealer.seal(now_ms.to_bytes(_TIME_BYTES)))
            self.replica.wake({LAST_LOOK})

    async def run(self, list_since: Callable[[int], None]) -> None:
        """Store the looks on other machines, and keep the sessions listed that ended since, until cancelled.

        Args:
            list_since: Keeps this machine's sessions listed that ended after a time.
        """
        looks: deque[int] = deque(maxlen=LINGER_MS // STEP_MS + 1)
        with self.replica.changes({LAST_LOOK}) as changes:
            while True:
                at_ms, now_ms = self.at_ms(), self.replica.now_ms()
                if at_ms and at_ms not in looks:
                    looks.append(at_ms)
                    try:
                        await self._store(at_ms)
                    except MeshError as fault:
                        log.error("the time of the last look was not stored: %s", fault.message)
                while len(looks) > 1 and looks[1] < now_ms - LINGER_MS:
                    looks.popleft()
                if looks:
                    list_since(max(looks[0], now_ms - ABSENCE_MS_MAX))
                with trio.move_on_after(CHECK_S):
                    await changes.receive()

    async def _store(self, at_ms: int) -> None:
        value = at_ms.to_bytes(_TIME_BYTES)
        if value != store.fact(self.database.reader, _FACT):
            await self.database.write(store.put_fact, _FACT, value)
