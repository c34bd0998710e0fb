"""Regular care of a home: checks the databases that are too large to be checked at the start, and gives space back."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.db import COPY_KEPT_S, Database
from mesh.base.errors import Damaged, MeshError
from node.daemon.replaced_files import delete_old_replaced
from node.home.paths import Home
from node.undo.store import make_room

FIRST_S = 10.0
"""Time from the start to the first round."""
PERIOD_S = 3_600.0
CHECK_ROUNDS = 7 * 24
"""Rounds from one check of the large databases to the next."""
STDERR_BYTES_MAX = 1 << 20
"""Size of ``stderr.log``, which gets the interpreter's own messages; a larger one is emptied."""

_log = logging.getLogger(__name__)


class Upkeep:
    """Looks after the files of a home; all work runs in threads."""

    def __init__(self, home: Home, databases: Sequence[Database]) -> None:
        self._home, self._databases = home, databases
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
        await trio.to_thread.run_sync(_empty_stderr, self._home.log_file.with_name("stderr.log"))
        if not self._damaged:
            await trio.to_thread.run_sync(delete_old_copies, self._home, time.time())


def delete_old_copies(home: Home, now_s: float) -> None:
    """Delete the copies of databases that were made or set aside long ago, and what a restore replaced then."""
    delete_old_replaced(home, now_s)
    with suppress(OSError):
        make_room(home.undo_dir, round(1000 * now_s))
    for path in (home.mesh_db, home.hive_db, home.tasks_db, home.sessions_db, home.journal_db, home.spend_db, home.say_db, home.mail_db, home.keeper_db, home.grants_db):
        with suppress(OSError):
            for copy in (*path.parent.glob(f"{path.name}.version-[0-9]"), *path.parent.glob(f"{path.name}.version-[0-9][0-9]"), *path.parent.glob(f"{path.name}.damaged")):
                if now_s - copy.lstat().st_ctime > COPY_KEPT_S:
                    copy.unlink()


def _empty_stderr(path: Path) -> None:
    with suppress(OSError):
        if os.path.samestat(found := os.fstat(2), path.stat()) and found.st_size > STDERR_BYTES_MAX:
            os.ftruncate(2, 0)
            os.lseek(2, 0, os.SEEK_SET)
