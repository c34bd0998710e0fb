"""Large databases are checked after the start, and files shrink."""

from __future__ import annotations

import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from mesh.base.db import COPY_KEPT_S, Database
from mesh.base.errors import Damaged
from node.base.home.paths import Home, find_home
from node.machines.upkeep.databases import STDERR_BYTES_MAX, Upkeep, delete_old_copies
from tests.support.fakes.commands import ROOT
from tests.support.fakes.damage import DAMAGE

SCHEMA = ("CREATE TABLE t(v)",)
FILL = (
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000) INSERT INTO t SELECT "
    "zeroblob(1000) FROM n"
)


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    for name in ("CHECKED_AT_OPEN_BYTES_MAX", "WASTED_BYTES_MAX"):
        monkeypatch.setattr(f"mesh.base.db.{name}", 500_000)
    return find_home(str(tmp_path), {})


def fill(path: Path) -> None:
    with closing(Database(path, SCHEMA)) as database:
        database.write_now(lambda connection: connection.execute(FILL))


async def test_damage_in_a_large_file_is_found_after_the_start_and_then_stops_the_next(home: Home):
    fill(home.journal_db)
    intact = home.journal_db.read_bytes()
    DAMAGE["middle page"](home.journal_db)
    for schema, later in ((SCHEMA, False), ((*SCHEMA, "CREATE TABLE u(v)"), True)):
        with pytest.raises(Damaged):
            Database(home.journal_db, schema, check_later=later)
    with closing(Database(home.journal_db, SCHEMA, check_later=True)) as database:
        await (upkeep := Upkeep(home, [database])).look(check=True)
    assert "journal.db is damaged" in "".join(upkeep.warnings())
    with pytest.raises(Damaged):
        Database(home.journal_db, SCHEMA, check_later=True)
    home.journal_db.write_bytes(intact)
    with closing(Database(home.journal_db, SCHEMA, check_later=True)) as database:
        await (upkeep := Upkeep(home, [database])).look(check=True)
    assert (upkeep.warnings(), list(home.journal_db.parent.glob("*.suspect"))) == ((), [])


@pytest.mark.parametrize("by_earlier_version", [False, True])
async def test_a_file_shrinks_while_it_is_open(home: Home, by_earlier_version: bool):
    if by_earlier_version:
        with closing(apsw.Connection(str(home.journal_db))) as connection:
            connection.execute(f"PRAGMA journal_mode=WAL; {SCHEMA[0]}; PRAGMA user_version=1").fetchall()
    fill(home.journal_db)
    with closing(Database(home.journal_db, SCHEMA)) as database:
        assert home.journal_db.stat().st_size > 1_000_000
        await database.write(lambda connection: connection.execute("DELETE FROM t WHERE rowid < 990"))
        await Upkeep(home, [database]).look(check=False)
        assert home.journal_db.stat().st_size < 50_000
        assert database.reader.execute("SELECT count(*) FROM t").get == 11
        assert database.write_now(lambda connection: connection.execute("PRAGMA auto_vacuum").get) == 1


def test_only_old_copies_of_the_nodes_own_databases_are_deleted(home: Home):
    folder, kept = Path(home.data_dir), {"mesh.db", "mine.db.version-1", "mesh.db.version-1.mine"}
    for name in (*kept, "mesh.db.version-3", "tasks.db.version-11", "sessions.db.damaged"):
        (folder / name).touch()
    delete_old_copies(home, time.time() + COPY_KEPT_S - 86_400)
    assert len(list(folder.iterdir())) == 6
    delete_old_copies(home, time.time() + COPY_KEPT_S + 86_400)
    assert {path.name for path in folder.iterdir()} == kept


def test_a_large_stderr_file_is_emptied_and_written_from_its_start(tmp_path: Path):
    code = (
        "import os, sys, pathlib; from node.machines.upkeep.databases import _empty_stderr; "
        f"os.write(2, bytes({STDERR_BYTES_MAX + 1})); _empty_stderr(pathlib.Path(sys.argv[1])); os.write(2, b'new')"
    )
    with (path := tmp_path / "stderr.log").open("wb") as file:
        subprocess.run([sys.executable, "-c", code, path], stderr=file, cwd=ROOT, check=True)
    assert path.read_bytes() == b"new"
