"""Files written whole: replaced in one step, the same bytes for the same input, read by SELECT only, damage named."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from mesh.base.db import Connection, StorageFull
from mesh.base.errors import Damaged, MeshError, OurFault, Refused
from mesh.base.readonly_db import ReadTooLong, WholeFile, copy_checked, read_foreign, write_whole
from tests.support.fakes.damage import DAMAGE, overwrite

WHOLE = "CREATE TABLE line (text TEXT NOT NULL)"


def lines(*texts: str) -> Callable[[Connection], int]:
    def fill(connection: Connection) -> int:
        for text in texts:
            connection.execute("INSERT INTO line VALUES (?)", (text,))
        return len(texts)

    return fill


def read_lines(whole: WholeFile) -> list[str]:
    return whole.read(lambda c: [row[0] for row in c.execute("SELECT text FROM line")], time_ms_max=5000)


def test_a_whole_file_replaces_the_old_one_in_one_step_and_the_old_reader_keeps_the_old(tmp_path: Path):
    path = tmp_path / "index.db"
    assert write_whole(path, WHOLE, lines("a", "b")) == 2
    old = WholeFile(path)
    assert write_whole(path, WHOLE, lines("c")) == 1
    new = WholeFile(path)
    assert (read_lines(old), read_lines(new)) == (["a", "b"], ["c"])
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert [p.name for p in tmp_path.iterdir()] == ["index.db"]
    old.close()
    new.close()


def test_the_same_input_makes_the_same_bytes_and_nothing_of_the_old_content_stays(tmp_path: Path):
    one, two = tmp_path / "1.db", tmp_path / "2.db"
    write_whole(one, WHOLE, lines("canary of a deleted document", *"abc"))
    write_whole(one, WHOLE, lines(*"abc"))
    write_whole(two, WHOLE, lines(*"abc"))
    assert one.read_bytes() == two.read_bytes()
    assert b"canary" not in one.read_bytes()


def test_a_failing_fill_leaves_the_old_file_and_nothing_beside_it(tmp_path: Path):
    path = tmp_path / "index.db"
    write_whole(path, WHOLE, lines("old"))
    before = path.read_bytes()

    def fail(connection: Connection) -> None:
        lines("new")(connection)
        raise Refused("no", reason="test")

    with pytest.raises(Refused):
        write_whole(path, WHOLE, fail)
    with pytest.raises(OurFault):
        write_whole(tmp_path / "missing" / "x.db", WHOLE, lines("x"))
    for error, family in ((apsw.FullError, StorageFull), (apsw.IOError, OurFault)):

        def full(connection: Connection, error: type[apsw.Error] = error) -> None:
            raise error("from inside")

        with pytest.raises(family):
            write_whole(path, WHOLE, full)
    assert path.read_bytes() == before
    assert [p.name for p in tmp_path.iterdir()] == ["index.db"]


@pytest.mark.parametrize(
    "statement",
    [
        "INSERT INTO line VALUES ('x')",
        "DELETE FROM line",
        "DROP TABLE line",
        "CREATE TABLE x (y)",
        "ATTACH 'other.db' AS o",
        "VACUUM INTO 'copy.db'",
        "PRAGMA journal_mode=DELETE",
        "PRAGMA user_version=9",
        "SELECT load_extension('x')",
        "BEGIN IMMEDIATE",
        "CREATE TEMP TABLE t (x)",
    ],
)
def test_a_reader_of_a_whole_file_can_select_and_nothing_else(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, statement: str
):
    """O-Q: whatever reaches the SQL, no file is written and no other one is read."""
    monkeypatch.chdir(tmp_path)
    write_whole(tmp_path / "index.db", WHOLE, lines("a"))
    whole = WholeFile(tmp_path / "index.db")
    with pytest.raises((apsw.Error, MeshError)):
        whole.read(lambda c: c.execute(statement).fetchall(), time_ms_max=1000)
    assert read_lines(whole) == ["a"]
    assert [p.name for p in tmp_path.iterdir()] == ["index.db"]
    whole.close()


def test_a_full_text_index_can_be_searched_and_nothing_else(tmp_path: Path):
    """FTS5 looks at data_version by itself, so that one pragma is let through."""
    path = tmp_path / "index.db"
    write_whole(
        path,
        "CREATE VIRTUAL TABLE page USING fts5(text)",
        lambda c: c.execute("INSERT INTO page VALUES ('how auth works')"),
    )
    whole = WholeFile(path)
    search = "SELECT text FROM page WHERE page MATCH ? ORDER BY bm25(page)"
    assert whole.read(lambda c: c.execute(search, ("auth",)).fetchall(), time_ms_max=1000) == [("how auth works",)]
    with pytest.raises((apsw.Error, MeshError)):
        whole.read(lambda c: c.execute("INSERT INTO page(page) VALUES ('optimize')").fetchall(), time_ms_max=1000)
    whole.close()


def test_a_read_that_takes_too_long_is_ended_in_the_middle(tmp_path: Path):
    write_whole(tmp_path / "index.db", WHOLE, lines(*map(str, range(300))))
    whole = WholeFile(tmp_path / "index.db")
    endless = (
        "SELECT count(*) FROM line a, line b, line c, line d, line e WHERE a.text || b.text || c.text || d.text || "
        "e.text = 'x'"
    )
    with pytest.raises(ReadTooLong, match="100 ms"):
        whole.read(lambda c: c.execute(endless).get, time_ms_max=100)
    assert len(read_lines(whole)) == 300
    whole.close()


@pytest.mark.parametrize("damage", ["first 16 bytes", "first page", "text instead", "truncated in the header"])
def test_a_damaged_whole_file_is_named(tmp_path: Path, damage: str):
    path = tmp_path / "a name with ? and # and %20.db"
    write_whole(path, WHOLE, lines("a" * 500, "b" * 9000))
    DAMAGE[damage](path)
    with pytest.raises(Damaged) as caught:
        WholeFile(path)
    assert caught.value.path == str(path)
    with pytest.raises(OurFault):
        WholeFile(tmp_path / "missing.db")


def test_a_whole_file_damaged_further_in_is_named_when_it_is_read(tmp_path: Path):
    path = tmp_path / "index.db"
    write_whole(path, WHOLE, lines(*(str(n) * 300 for n in range(200))))
    overwrite(path, 4096, os.urandom(4096))
    whole = WholeFile(path)
    with pytest.raises(Damaged):
        read_lines(whole)
    whole.close()


def test_a_copy_replaces_no_file_and_one_with_a_wrong_index_is_refused(tmp_path: Path):
    path, other = tmp_path / "a.db", tmp_path / "other"
    write_whole(path, "CREATE TABLE t(a, b); CREATE INDEX i ON t(a)", lambda c: c.execute("INSERT INTO t VALUES(1, 2)"))
    other.touch()
    with pytest.raises(FileExistsError):
        copy_checked(path, other)
    copy_checked(path, tmp_path / "sound")
    path.write_bytes(path.read_bytes().replace(b"ON t(a)", b"ON t(b)"))
    with pytest.raises(Damaged):
        copy_checked(path, tmp_path / "damaged")


def test_a_row_of_another_machines_file_is_read_only_up_to_its_limit(tmp_path: Path):
    def row(connection: Connection) -> bytes:
        return connection.execute("SELECT a FROM t").get

    path = tmp_path / "a.db"
    write_whole(path, "CREATE TABLE t(a)", lambda c: c.execute("INSERT INTO t VALUES(zeroblob(5000))"))
    assert read_foreign(path, row, row_bytes_max=6000, time_ms_max=30_000) == bytes(5000)
    with pytest.raises(Damaged):
        read_foreign(path, row, row_bytes_max=1000, time_ms_max=30_000)


def test_a_read_that_would_end_by_itself_is_refused_after_its_time_too(tmp_path: Path):
    path = tmp_path / "a.db"
    write_whole(path, "CREATE TABLE t(a)", lambda c: c.executemany("INSERT INTO t VALUES(?)", zip(range(50))))
    with closing(WholeFile(path)) as file, pytest.raises(ReadTooLong):
        file.read(lambda c: c.execute("SELECT sum(x.a * y.a) FROM t x, t y, t z").get, time_ms_max=0)


def test_a_link_that_appears_at_the_temporary_name_is_not_written_through(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    (target := tmp_path / "target").touch()
    unlink = Path.unlink

    def unlink_and_plant(path: Path, missing_ok: bool = False) -> None:
        unlink(path, missing_ok)
        path.symlink_to(target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", unlink_and_plant)
        with pytest.raises(OurFault, match="cannot be written"):
            write_whole(tmp_path / "index.db", WHOLE, lines("a"))
    assert target.read_bytes() == b""
