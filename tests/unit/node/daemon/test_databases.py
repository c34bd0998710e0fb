"""Databases: those that are made anew, and those that must not be replaced by an empty one unnoticed."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import pytest

from mesh.base.db import Database
from mesh.base.errors import Damaged
from mesh.replica import store
from node.daemon.databases import open_kept, open_renewable
from node.home.damaged import damages

SCHEMA = ("CREATE TABLE kept (value TEXT);",)


@pytest.fixture
def mesh_db(tmp_path: Path):
    database = Database(tmp_path / "mesh.db", store.SCHEMA)
    yield database
    database.close()


def fill(path: Path) -> None:
    database = Database(path, SCHEMA)
    database.write_now(lambda c: c.execute("INSERT INTO kept VALUES ('x')"))
    database.close()


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: path.write_bytes(b"")])
def test_a_lost_database_is_not_replaced_by_an_empty_one(tmp_path: Path, mesh_db: Database, harm):
    """O-B4: an emptied database of tasks would else forget every hold without a word."""
    path = tmp_path / "tasks.db"
    open_kept(mesh_db, path, partial(Database, path, SCHEMA)).close()
    fill(path)
    open_kept(mesh_db, path, partial(Database, path, SCHEMA)).close()
    harm(path)
    before = path.exists()
    with pytest.raises(Damaged) as caught:
        open_kept(mesh_db, path, partial(Database, path, SCHEMA))
    assert str(path) in caught.value.message
    assert path.exists() == before, "nothing was made in its place"


def test_the_user_can_continue_without_a_lost_database(tmp_path: Path, mesh_db: Database):
    path = tmp_path / "tasks.db"
    open_kept(mesh_db, path, partial(Database, path, SCHEMA)).close()
    path.unlink()
    (tmp_path / "tasks.db.anew").touch()
    open_kept(mesh_db, path, partial(Database, path, SCHEMA)).close()
    path.unlink()
    with pytest.raises(Damaged, match="is missing"):  # Once is once.
        open_kept(mesh_db, path, partial(Database, path, SCHEMA))


def test_a_file_that_a_crash_left_empty_before_it_was_ever_used_is_no_loss(tmp_path: Path, mesh_db: Database):
    path = tmp_path / "hive.db"
    path.touch()
    open_kept(mesh_db, path, partial(Database, path, SCHEMA)).close()
    assert damages(tmp_path) == []


def test_a_damaged_database_that_can_be_rebuilt_is_renamed_and_created_again(tmp_path: Path):
    path = tmp_path / "sessions.db"
    fill(path)
    spoiled = b"\0" * 64 + path.read_bytes()[64:]
    path.write_bytes(spoiled)
    database = open_renewable(path, partial(Database, path, SCHEMA))
    assert database.reader.execute("SELECT count(*) FROM kept").get == 0
    database.close()
    assert (damages(tmp_path)[0].folder / "sessions.db").read_bytes() == spoiled


def test_something_else_than_a_file_is_left_alone(tmp_path: Path):
    path = tmp_path / "sessions.db"
    path.mkdir()
    with pytest.raises(Damaged):
        open_renewable(path, partial(Database, path, SCHEMA))
    assert path.is_dir()
