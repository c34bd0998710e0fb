"""Opens the databases beside ``mesh.db``, and gives a damaged one the fate that :mod:`node.home.files` states.

``mesh.db`` records that the databases of every start were created, so a missing one is noticed too.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Protocol, TypeVar

from hive.knowledge import mark_store
from hive.knowledge import store as hive_store
from mesh.base.db import CHECKED_AT_OPEN_BYTES_MAX, Database, check_readable, suspect_mark
from mesh.base.errors import Damaged, MeshError, OurFault
from mesh.base.readonly_db import read_once
from mesh.replica import store
from node.home.damaged import damages, keep_damaged
from node.home.files import FILES, RENEW
from node.home.preflight import anew_mark, emptied, is_made, lost_database, with_sidecars

_log = logging.getLogger(__name__)


class Closes(Protocol):
    """An object that has a database open."""

    def close(self) -> None:
        """Close the database."""
        ...


T = TypeVar("T", bound=Closes)


def open_kept(mesh_db: Database, path: Path, opens: Callable[[], T]) -> T:
    """Open a database of every start.

    Args:
        mesh_db: ``mesh.db``, which records that the file was created.
        path: The file.
        opens: Function that opens the database.

    Raises:
        Damaged: It is damaged, empty or missing, and may not be made anew.
        OurFault: It cannot be opened, or moved away.
    """
    lost = lost_database(mesh_db, path)
    if FILES[path.name].if_damaged is RENEW:
        opened = _open_or_renew(path, opens, lost)
    elif lost:
        raise lost
    else:
        opened = opens()
    anew_mark(path).unlink(missing_ok=True)
    if not is_made(mesh_db, path):
        try:
            mesh_db.write_now(lambda connection: store.put_fact(connection, f"made {path.name}", b"1"))
        except OurFault:
            opened.close()
            raise
    return opened


def open_renewable(path: Path, opens: Callable[[], T]) -> T:
    """Open a database that may be missing; a damaged or emptied one is moved away and made anew.

    Raises:
        Damaged: It is no regular file.
        OurFault: It cannot be opened, or moved away.
    """
    return _open_or_renew(path, opens, emptied(path))


def _open_or_renew(path: Path, opens: Callable[[], T], damage: Damaged | None) -> T:
    if damage is None:
        try:
            return opens()
        except Damaged as found:
            if not path.is_file():
                raise
            damage = found
    _move_away(path, damage)
    try:
        return opens()
    except Damaged as second:  # The key of the grants was damaged too.
        _move_away(path, second)
        return opens()


def _move_away(path: Path, damage: Damaged) -> None:
    file, beside = FILES.get(Path(damage.path).name, FILES[path.name]), []
    if file.name == "grants.pepper":  # Without this key the grants and their log cannot be checked.
        beside = [path.with_name("grants.head"), path.with_name(file.name)]
    folder = keep_damaged(path.parent, file, [*with_sidecars(path), *beside])
    suspect_mark(path).unlink(missing_ok=True)
    _log.error("%s was damaged, and is kept in %s", file.name, folder)


def check_early(path: Path) -> None:
    """Move away a damaged database that is opened only after the start, so that ``up`` and the first ``status`` can say so."""
    with suppress(OurFault):  # Opening it says that again.
        try:
            if damage := emptied(path):
                raise damage
            if path.is_file():
                is_whole_read = path.stat().st_size <= CHECKED_AT_OPEN_BYTES_MAX or suspect_mark(path).exists()
                check_readable(path) if is_whole_read else read_once(path, lambda connection: connection.execute("SELECT 1 FROM sqlite_schema").fetchall())
        except Damaged as found:
            _move_away(path, found)


def open_hive(mesh_db: Database, path: Path) -> Database:
    """Open ``hive.db`` as :func:`open_kept` does. A new one takes the forgotten lessons from the damaged one, if that part can be read.

    The newest of them come back from this machine's records in ``mesh.db`` in any case.
    """
    before = damages(path.parent)
    database = open_kept(mesh_db, path, partial(Database, path, hive_store.SCHEMA, check_later=True))
    for damage in (one for one in damages(path.parent) if one not in before):
        with suppress(MeshError, TypeError, ValueError):  # A damaged row may have anything in it.
            forgettings = read_once(damage.folder / path.name, mark_store.read_forgettings)
            database.write_now(partial(mark_store.merge, forgettings=forgettings, own=(), tombstones={}))
    return database
