"""Checks whether a stopped node could start, for ``doctor``; nothing is changed."""

from __future__ import annotations

from pathlib import Path

from mesh.base.db import Database, check_readable
from mesh.base.errors import MeshError
from mesh.replica import store
from mesh.replica.join_credentials import is_fresh
from mesh.replica.keystore import read_identity
from node.home.paths import Home


def task_store_fault(home: Home) -> MeshError | None:
    """Return the error with which ``tasks.db`` cannot be read, or None; the node may be running, in another process."""
    try:
        if home.tasks_db.exists():
            check_readable(home.tasks_db)
    except MeshError as fault:
        return fault
    return None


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
        database = Database(home.mesh_db, store.SCHEMA)
    except MeshError as fault:
        return [fault]
    try:
        read_identity(data_dir, database)
    except MeshError as fault:
        return [fault]
    finally:
        database.close()
    return []
