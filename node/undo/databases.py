"""Recognises the files of one database. They fit only each other, so they are restored together or not at all.

A log or a journal from another moment is replayed into the database, and damages it (sqlite.org/howtocorrupt.html).
"""

from __future__ import annotations

import os
from collections.abc import Collection

from node.base.system.disk import read_start

LOG_SUFFIXES = ("-wal", ".wal")
"""Ends of the names of write-ahead logs of SQLite and DuckDB, which hold committed rows."""
INDEX_SUFFIX = "-shm"
"""SQLite's index of its log, which it makes again."""
COMPANION_SUFFIXES = (*LOG_SUFFIXES, INDEX_SUFFIX, "-journal")
FOLDER_MARKERS = (("PG_VERSION", "global/pg_control"), ("CURRENT", "LOCK"), ("ibdata1",), ("WiredTiger",))
"""Files by which a folder is the database of PostgreSQL, LevelDB or RocksDB, MySQL, and MongoDB."""
POSTGRES_FOLDERS = (
    "pg_commit_ts pg_dynshmem pg_logical/mappings pg_logical/snapshots pg_notify pg_replslot pg_serial pg_snapshots "
    "pg_stat pg_stat_tmp pg_tblspc pg_twophase pg_wal/archive_status"
)
"""Folders that ``initdb`` makes and PostgreSQL needs, and that may be empty. A snapshot has only files."""
_START_BYTES = 4096


def is_database_folder(folder: str) -> bool:
    """Return whether a folder has the files that mark a database."""
    return any(all(os.path.lexists(f"{folder}/{name}") for name in names) for names in FOLDER_MARKERS)


def database_folders(paths: Collection[str]) -> set[str]:
    """Return the folders that some files mark as databases."""
    folders = set(map(os.path.dirname, paths))
    return {top for top in folders for names in FOLDER_MARKERS if all(f"{top}/{name}" in paths for name in names)}


def main_file_of(path: str) -> str:
    """Return the database to which a file belongs if its name is that of a companion; else the path itself."""
    for suffix in COMPANION_SUFFIXES:
        if path.endswith(suffix):
            return path.removesuffix(suffix)
    return path


def is_binary(path: str) -> bool:
    """Return whether a file could be a database. It tells ``app.db-journal`` from a text named ``work-journal``."""
    return b"\0" in (read_start(path, _START_BYTES) or b"")


def is_housekeeping(path: str, *, has_database_changed: bool) -> bool:
    """Return whether a file that has vanished is a companion that its database removes in normal work.

    A log counts as lost only if the database has not taken its rows.
    """
    main = main_file_of(path)
    if main == path or not is_binary(main):
        return False
    return has_database_changed or not path.endswith(LOG_SUFFIXES)
