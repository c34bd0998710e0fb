"""Opens the databases that :mod:`node.base.home.files` declares, and gives a damaged one its fate.

``mesh.db`` records that the databases of every start were created, so a missing one is noticed too.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Protocol, TypeVar

from hive.knowledge import mark_store
from mesh.base.db import CHECKED_AT_OPEN_BYTES_MAX, Database, Schema, check_readable, suspect_mark
from mesh.base.errors import Damaged, MeshError, OurFault
from mesh.base.readonly_db import read_once
from mesh.replica import store
from node.base.home.damaged import damages, keep_damaged
from node.base.home.files import DATABASES, FILES, RENEW
from node.base.home.paths import Home
from node.base.home.preflight import anew_mark, emptied, is_made, lost_database, with_sidecars

_log = logging.getLogger(__name__)


class Closes(Protocol):
    """An object that has a database open."""

    def close(self) -> None:
        """Close the database."""
        ...


T = TypeVar("T", bound=Closes)


def schema_of(name: str) -> Schema:
    """Import the schema of a declared database."""
    schema: Schema = import_module(DATABASES[name].schema).SCHEMA
    return schema


def open_database(home: Home, name: str, mesh_db: Database | None = None) -> Database:
    """Open a database by its declaration; blocks.

    Args:
        home: The node's folders.
        name: Its name in the table, such as ``mail.db``.
        mesh_db: The open ``mesh.db``; needed for a database that is declared as ``recorded``.

    Raises:
        Damaged: It is damaged, empty or missing, and may not be made anew; or it is no regular file.
        Refused: It is of a newer version, or on a network disk.
        OurFault: It cannot be opened, or moved away.
    """
    file = DATABASES[name]
    opens = partial(Database, schema=schema_of(name), durable=file.durable, check_later=file.check_later)
    return open_with(opens, home, name, mesh_db)


def open_with(opens: Callable[[Path], T], home: Home, name: str, mesh_db: Database | None = None) -> T:
    """Do as :func:`open_database` does, for a class that opens its file by itself."""
    file, path = DATABASES[name], Path(home.data_dir, name)
    assert file.recorded == (mesh_db is not None)
    if file.if_damaged is RENEW:
        opened = _open_or_renew(path, partial(opens, path), lost_database(mesh_db, path) if mesh_db else emptied(path))
    elif mesh_db and (lost := lost_database(mesh_db, path)):
        raise lost
    else:
        opened = opens(path)
    if mesh_db:
        anew_mark(path).unlink(missing_ok=True)
        if not is_made(mesh_db, path):
            try:
                mesh_db.write_now(store.put_fact, f"made {name}", b"1")
            except OurFault:
                opened.close()
                raise
    return opened


def stamped_databases(home: Home) -> list[Path]:
    """List the databases that have the stamp of the restore marker, ``mesh.db`` first."""
    names = [name for name, file in DATABASES.items() if file.stamped]
    return [Path(home.data_dir, name) for name in sorted(names, key=lambda name: name != "mesh.db")]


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
    """Move away a damaged database that is opened after the start, so that ``up`` and ``status`` can say so."""
    with suppress(OurFault):  # Opening it says that again.
        try:
            if damage := emptied(path):
                raise damage
            if path.is_file():
                is_whole_read = path.stat().st_size <= CHECKED_AT_OPEN_BYTES_MAX or suspect_mark(path).exists()
                check_readable(path) if is_whole_read else read_once(
                    path, lambda connection: connection.execute("SELECT 1 FROM sqlite_schema").fetchall()
                )
        except Damaged as found:
            _move_away(path, found)


def open_hive(home: Home, mesh_db: Database) -> Database:
    """Open ``hive.db``. A new one takes the forgotten lessons from the damaged one, if that part can be read.

    The newest of them come back from this machine's records in ``mesh.db`` in any case.
    """
    path = home.hive_db
    before = damages(path.parent)
    database = open_database(home, path.name, mesh_db)
    for damage in (one for one in damages(path.parent) if one not in before):
        with suppress(MeshError, TypeError, ValueError):  # A damaged row may have anything in it.
            forgettings = read_once(damage.folder / path.name, mark_store.read_forgettings)
            database.write_now(mark_store.merge, forgettings=forgettings, own=(), tombstones={})
    return database
