"""Regular care of a home: checks the databases, warns of damage, and gives space back."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import trio

from mesh.base.db import CHECKED_AT_OPEN_BYTES_MAX, COPY_KEPT_S, Database, check_in_thread, suspect_mark
from mesh.base.errors import Damaged, MeshError
from node.base.home.damaged import delete_old_damaged, loss_warnings
from node.base.home.files import DATABASES, FILES
from node.base.home.paths import Home
from node.base.home.preflight import repair
from node.base.storage.replaced_files import delete_old_replaced
from node.undo.snapshots.prune import expire
from node.undo.store import make_room

FIRST_S = 10.0
"""Time from the start to the first round."""
PERIOD_S = 3_600.0
CHECK_ROUNDS = 7 * 24
"""Rounds from one check of the large databases to the next; the others are checked in every round."""
STDERR_BYTES_MAX = 1 << 20
"""Size of ``stderr.log``, which gets the interpreter's own messages; a larger one is emptied."""

_log = logging.getLogger(__name__)


class Upkeep:
    """Looks after the files of a home; all work runs in threads."""

    def __init__(self, home: Home, databases: Sequence[Database]) -> None:
        self._home, self._databases = home, databases
        self._paths = [Path(home.data_dir, name) for name in DATABASES]

    def _suspects(self) -> list[Path]:
        """List the databases in which a check, a read or a write has met damage since they were opened, in
        any process.
        """
        return [path for path in self._paths if suspect_mark(path).exists() and path.exists()]

    def warnings(self) -> tuple[str, ...]:
        """Name the databases that are damaged, and what was lost with earlier damage."""
        return (
            *(f"{path} is damaged; {repair(FILES[path.name])}" for path in self._suspects()),
            *loss_warnings(Path(self._home.data_dir)),
        )

    async def run(self) -> None:
        """Do a round soon after the start and then every hour, until cancelled."""
        await trio.sleep(FIRST_S)
        while True:
            for number in range(CHECK_ROUNDS):
                await self.look(check=not number)
                await trio.sleep(PERIOD_S)

    async def look(self, *, check: bool) -> None:
        """Do one round; a damaged file is left as it is."""
        for path in self._paths:
            with _logged(path):
                if (size := _size(path)) and (check or size <= CHECKED_AT_OPEN_BYTES_MAX):
                    async with next((one.upkeep for one in self._databases if one.path == path), trio.Lock()):
                        await check_in_thread(path)
        for database in self._databases:
            with _logged(database.path):
                if database.path not in self._suspects():
                    await database.compact()
        await trio.to_thread.run_sync(_empty_stderr, self._home.log_file.with_name("stderr.log"))
        if not self._suspects():
            await trio.to_thread.run_sync(delete_old_copies, self._home, time.time())


def _size(path: Path) -> int:
    return path.stat().st_size if path.is_file() else 0


@contextmanager
def _logged(path: Path) -> Iterator[None]:
    try:
        yield
    except Damaged as damage:
        _log.error("%s", damage.message)
    except MeshError as fault:
        _log.warning("%s was not checked or compacted: %s", path.name, fault.message)


def delete_old_copies(home: Home, now_s: float) -> None:
    """Delete the copies of databases that were made or set aside long ago, and what a restore replaced then."""
    delete_old_replaced(home, now_s)
    delete_old_damaged(Path(home.data_dir), now_s)
    with suppress(OSError):
        make_room(home.undo_dir, round(1000 * now_s))
        expire(home.undo_dir, round(1000 * now_s))
    for path in (Path(home.data_dir, name) for name in DATABASES):
        with suppress(OSError):
            for copy in (
                *path.parent.glob(f"{path.name}.version-[0-9]"),
                *path.parent.glob(f"{path.name}.version-[0-9][0-9]"),
                *path.parent.glob(f"{path.name}.damaged"),
            ):
                if now_s - copy.lstat().st_ctime > COPY_KEPT_S:
                    copy.unlink()


def _empty_stderr(path: Path) -> None:
    with suppress(OSError):
        if os.path.samestat(found := os.fstat(2), path.stat()) and found.st_size > STDERR_BYTES_MAX:
            os.ftruncate(2, 0)
            os.lseek(2, 0, os.SEEK_SET)
