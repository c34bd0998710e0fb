"""The database of opencode, which a sandbox may have written, is read only as a plain file with plain tables."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from node.base.agents.opencode.database import list_sessions
from node.base.agents.transcript import BadLine


@pytest.fixture
def database(tmp_path: Path) -> Path:
    with closing(sqlite3.connect(path := tmp_path / "opencode.db")) as connection:
        connection.executescript("""
            CREATE TABLE session (id, parent_id, time_updated);
            CREATE TABLE message (id, session_id, time_created, time_updated, data);
            CREATE TABLE part (message_id, time_updated, data);
            INSERT INTO session VALUES ('one', NULL, 1800000000000);
        """)
    assert len(list_sessions(str(path), 10)) == 1
    return path


@pytest.mark.parametrize("table", ["session", "message", "part"])
def test_a_view_in_place_of_a_table_is_not_run(database: Path, table: str):
    with closing(sqlite3.connect(database)) as connection:
        connection.executescript(f"ALTER TABLE {table} RENAME TO other; CREATE VIEW {table} AS SELECT * FROM other")
    with pytest.raises(BadLine, match="not in tables"):
        list_sessions(str(database), 10)


def test_a_link_to_a_database_is_not_read(database: Path):
    (link := database.with_name("link.db")).symlink_to(database)
    with pytest.raises(BadLine, match="not a regular file"):
        list_sessions(str(link), 10)
