"""Databases: those that are made anew, and those that must not be replaced by an empty one unnoticed."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from mesh.base.db import Database
from mesh.base.errors import Damaged
from mesh.replica import store
from node.base.home.damaged import damages
from node.base.home.files import DATABASES
from node.base.home.paths import Home, find_home
from node.base.storage.databases import open_database, schema_of, stamped_databases


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return find_home(str(tmp_path), {})


@pytest.fixture
def mesh_db(tmp_path: Path):
    database = Database(tmp_path / "mesh.db", store.SCHEMA)
    yield database
    database.close()


def fill(path: Path) -> None:
    with closing(Database(path, schema_of(path.name))) as database:
        database.write_now(lambda c: c.execute("CREATE TABLE kept (value TEXT); INSERT INTO kept VALUES ('x')"))


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: path.write_bytes(b"")])
def test_a_lost_database_is_not_replaced_by_an_empty_one(tmp_path: Path, home: Home, mesh_db: Database, harm):
    """An emptied database of tasks would else forget every hold without a word."""
    path = tmp_path / "tasks.db"
    open_database(home, path.name, mesh_db).close()
    fill(path)
    open_database(home, path.name, mesh_db).close()
    harm(path)
    before = path.exists()
    with pytest.raises(Damaged) as caught:
        open_database(home, path.name, mesh_db)
    assert str(path) in caught.value.message
    assert path.exists() == before, "nothing was made in its place"


def test_the_user_can_continue_without_a_lost_database(tmp_path: Path, home: Home, mesh_db: Database):
    path = tmp_path / "tasks.db"
    open_database(home, path.name, mesh_db).close()
    path.unlink()
    (tmp_path / "tasks.db.anew").touch()
    open_database(home, path.name, mesh_db).close()
    path.unlink()
    with pytest.raises(Damaged, match="is missing"):  # Once is once.
        open_database(home, path.name, mesh_db)


def test_a_file_that_a_crash_left_empty_before_it_was_ever_used_is_no_loss(
    tmp_path: Path, home: Home, mesh_db: Database
):
    path = tmp_path / "hive.db"
    path.touch()
    open_database(home, path.name, mesh_db).close()
    assert damages(tmp_path) == []


def test_a_damaged_database_that_can_be_rebuilt_is_renamed_and_created_again(tmp_path: Path, home: Home):
    path = tmp_path / "sessions.db"
    fill(path)
    spoiled = b"\0" * 64 + path.read_bytes()[64:]
    path.write_bytes(spoiled)
    database = open_database(home, path.name)
    assert database.reader.execute("SELECT count(*) FROM sqlite_schema WHERE name = 'kept'").get == 0
    database.close()
    assert (damages(tmp_path)[0].folder / "sessions.db").read_bytes() == spoiled


def test_something_else_than_a_file_is_left_alone(tmp_path: Path, home: Home):
    path = tmp_path / "sessions.db"
    path.mkdir()
    with pytest.raises(Damaged):
        open_database(home, path.name)
    assert path.is_dir()


@pytest.mark.parametrize("name", DATABASES)
def test_every_database_opens_by_its_declaration(home: Home, mesh_db: Database, name: str):
    with closing(open_database(home, name, mesh_db if DATABASES[name].recorded else None)) as database:
        assert database.reader.execute("PRAGMA user_version").get == len(schema_of(name))
        assert database.write_now(lambda c: c.execute("PRAGMA synchronous").get) == (1 if name == "sessions.db" else 2)


def test_the_databases_that_hold_rights_have_the_stamp_of_the_restore_marker(home: Home):
    assert [path.name for path in stamped_databases(home)] == ["mesh.db", "hive.db", "tasks.db", "grants.db"]
