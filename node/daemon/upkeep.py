"""Regular care of the databases: checks those that are too large to be checked at the start, and gives freed space back."""

from __future__ import annotations

import logging
from collections.abc import Sequence

import trio

from mesh.base.db import Database
from mesh.base.errors import Damaged, MeshError

FIRST_S = 10.0
"""Time from the start to the first round."""
PERIOD_S = 3_600.0
CHECK_ROUNDS = 7 * 24
"""Rounds from one check of the large databases to the next."""

_log = logging.getLogger(__name__)


class Upkeep:
    """Looks after some databases; all work runs in threads."""

    def __init__(self, databases: Sequence[Database]) -> None:
        self._databases = databases
        self._damaged: dict[Database, str] = {}

    def warnings(self) -> tuple[str, ...]:
        """Name the databases that were found damaged."""
        return tuple(self._damaged.values())

    async def run(self) -> None:
        """Do a round soon after the start and then every hour, until cancelled."""
        await trio.sleep(FIRST_S)
        while True:
            for number in range(CHECK_ROUNDS):
                await self.look(check=not number)
                await trio.sleep(PERIOD_S)

    async def look(self, *, check: bool) -> None:
        """Do one round; a damaged file is left as it is."""
        for database in self._databases:
            try:
                if check and database.is_large:
                    await database.check()
                if database not in self._damaged:
                    await database.compact()
            except Damaged as damage:
                self._damaged[database] = f"{damage.message}; restart the node, which rebuilds it or says what to do: hivemesh down, then hivemesh up -d"
                _log.error("%s", damage.message)
            except MeshError as fault:
                _log.warning("%s was not checked or compacted: %s", database.path.name, fault.message)
