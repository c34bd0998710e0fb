"""Checks of a home's databases and keys: whether a stopped node could start, and whether they are why one
has crashed.
"""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path

from mesh.base.db import Database, SqlError, check_readable, fault_of
from mesh.base.errors import Damaged, MeshError, OurFault
from mesh.replica import store
from mesh.replica.join_credentials import is_fresh
from mesh.replica.keystore import read_identity
from node.base.home.damaged import ACCEPT
from node.base.home.files import DATABASES, FILES, STOP, DataFile
from node.base.home.paths import Home

RESTART = "hivemesh down; hivemesh up -d"


def with_sidecars(path: Path) -> list[Path]:
    """List the files of a database. It comes last, so that a move which is interrupted leaves no old log beside a new
    one.
    """
    return [path.with_name(path.name + ending) for ending in ("-shm", "-wal", "-journal", "")]


def anew_mark(path: Path) -> Path:
    """Return the file by which a person lets a missing database be made anew, once."""
    return path.with_name(f"{path.name}.anew")


def emptied(path: Path) -> Damaged | None:
    """Return the error for a database without a byte, which SQLite would take for a new one."""
    return (
        Damaged(f"{path} is damaged: it is empty", path=str(path))
        if path.is_file() and not path.stat().st_size
        else None
    )


def is_made(mesh_db: Database, path: Path) -> bool:
    """Tell whether ``mesh.db`` records that a database was created."""
    return mesh_db.read(store.fact, f"made {path.name}") is not None


def lost_database(mesh_db: Database, path: Path) -> Damaged | None:
    """Return the error for a database that the node has used, and that is empty or missing."""
    if not is_made(mesh_db, path) or anew_mark(path).exists():
        return None
    return (
        emptied(path)
        if path.exists()
        else Damaged(f"{path} is missing, although this node has used it before", path=str(path))
    )


def file_of(home: Home, fault: Damaged) -> DataFile | None:
    """Find the file whose content is damaged or missing; None if the fault is its permissions, or a folder in its
    place.
    """
    path = Path(home.data_dir, fault.path)
    if os.path.lexists(path) and not (path.is_file() and os.access(path, os.R_OK)):
        return None
    return FILES.get(os.path.relpath(path, home.data_dir))


def repair(file: DataFile) -> str:
    """Say how to go on with a damaged file."""
    if file.if_damaged is STOP:
        return (
            f"stop the node and restore a backup: hivemesh self restore FILE. Lost without one: {file.lost}. "
            f"To accept that: hivemesh down; {ACCEPT}"
        )
    return f"restart the node, which keeps a copy and goes on. Lost then: {file.lost}. To do so: {RESTART}"


def _with_repair(home: Home, fault: MeshError) -> MeshError:
    if isinstance(fault, Damaged) and (file := file_of(home, fault)):
        return Damaged(fault.message, path=fault.path, hint=repair(file))
    return fault


def database_faults(home: Home) -> dict[Path, MeshError]:
    """Return the databases that cannot be read, each with its error; the node may be running, in another process.

    The next start checks each of them, however large it is.
    """
    faults: dict[Path, MeshError] = {}
    for path in filter(Path.is_file, (Path(home.data_dir, name) for name in sorted(DATABASES))):
        try:
            if fault := emptied(path):
                raise fault
            check_readable(path)
        except MeshError as error:
            faults[path] = _with_repair(home, error)
    return faults


def explain_crash(error: BaseException, known: MeshError | None, home: Home) -> MeshError | None:
    """Find the reason of an unexpected error in the databases, whose readers raise SQLite's own errors, or misread what
    they get.

    Args:
        error: The error that ended the node.
        known: The error in it that names a damaged file, if there is one.
        home: The node's folders.

    Returns:
        The error for the user; None if no file is the reason.
    """
    damaged = [fault for fault in database_faults(home).values() if isinstance(fault, Damaged)]
    if known is not None:
        return _with_repair(home, known)
    return damaged[0] if damaged else sql_fault_in(error, Path(home.data_dir))


def sql_fault_in(error: BaseException, folder: Path | None = None) -> MeshError | None:
    """Translate an error of SQLite that was raised without the name of its file, also in a group; None for a
    programming mistake.
    """
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, (sql_fault_in(leaf, folder) for leaf in error.exceptions)), None)
    if not isinstance(error, SqlError) or not isinstance(fault_of(error, Path()), MeshError):
        return None
    return OurFault(
        f"a database {f'in {folder}' if folder else 'of the node'} cannot be read: {error}", hint="hivemesh doctor"
    )


def faults_of(home: Home) -> list[MeshError]:
    """Find problems that would prevent the node from starting.

    Args:
        home: The node's folders; no node may be running.

    Returns:
        The errors that the start would raise; empty also for a new home.
    """
    data_dir = Path(home.data_dir)
    if is_fresh(data_dir) or (data_dir / "moved").exists():
        return []
    try:
        with closing(Database(home.mesh_db, store.SCHEMA)) as database:
            read_identity(data_dir, database)
            lost = lost_database(database, home.tasks_db)
    except MeshError as fault:
        return [_with_repair(home, fault)]
    return [_with_repair(home, lost)] if lost else []


def stopping_file(home: Home, *, is_running: bool = False) -> DataFile | None:
    """Return a damaged file that keeps the node from starting."""
    faults = [*([] if is_running else faults_of(home)), *database_faults(home).values()]
    files = (file_of(home, fault) for fault in faults if isinstance(fault, Damaged))
    return next((file for file in files if file and file.if_damaged is STOP), None)
