"""SQLite opened one way: many writers, one commit; a full disk, a damaged file, a killed process, an older program."""

from __future__ import annotations

import os
import shutil
import stat
import struct
from collections.abc import Callable
from pathlib import Path

import apsw
import psutil
import pytest
import trio

from mesh.base import db
from mesh.base.db import Connection, Database, StorageFull
from mesh.base.errors import Damaged, MeshError, OurFault, Refused
from tests.support.fakes.damage import DAMAGE

SCHEMA = ("CREATE TABLE counter (name TEXT PRIMARY KEY, value INTEGER NOT NULL); CREATE TABLE blob (data BLOB);",)


def add_one(connection: Connection) -> int:
    """Read, then write, in one transaction."""
    row = connection.execute("SELECT value FROM counter WHERE name='x'").fetchone()
    value = (row[0] if row else 0) + 1
    connection.execute("INSERT OR REPLACE INTO counter VALUES ('x', ?)", (value,))
    return value


def count(database: Database) -> int:
    row = database.reader.execute("SELECT value FROM counter WHERE name='x'").fetchone()
    return row[0] if row else 0


# Writing
# ---------------------------------------------------------------------------------------------------------------


async def test_waiting_writes_share_one_commit(tmp_path: Path):
    """A hundred acknowledgements cost a few syncs of the disk, not a hundred."""
    database = Database(tmp_path / "x.db", SCHEMA)
    commits = 0

    def counted() -> bool:
        nonlocal commits
        commits += 1
        return False

    database._writer.set_commit_hook(counted)
    results: list[int] = []

    async def add() -> None:
        results.append(await database.write(add_one))

    async with trio.open_nursery() as nursery:
        for _ in range(100):
            nursery.start_soon(add)
    assert sorted(results) == list(range(1, 101))
    assert count(database) == 100
    assert commits <= 3
    database.close()


async def test_one_failing_write_fails_alone_and_is_rolled_back(tmp_path: Path):
    database = Database(tmp_path / "x.db", SCHEMA)
    outcomes: list[object] = []

    def fail(connection: Connection) -> None:
        add_one(connection)
        raise Refused("no", reason="test")

    async def run(work: Callable[[Connection], object]) -> None:
        try:
            outcomes.append(await database.write(work))
        except Refused as refused:
            outcomes.append(refused.reason)

    async with trio.open_nursery() as nursery:
        for number in range(10):
            nursery.start_soon(run, fail if number % 3 == 0 else add_one)
    assert outcomes.count("test") == 4
    assert count(database) == 6
    with pytest.raises(Refused):
        database.write_now(fail)
    assert count(database) == 6
    database.close()


async def test_an_sql_mistake_is_raised_to_the_caller(tmp_path: Path):
    database = Database(tmp_path / "x.db", SCHEMA)
    with pytest.raises(apsw.SQLError):
        await database.write(lambda c: c.execute("SELECT nothing"))
    with pytest.raises(apsw.ConstraintError):
        database.write_now(lambda c: c.execute("INSERT INTO counter VALUES ('x', NULL)"))
    assert database.write_now(add_one) == 1
    database.close()


@pytest.mark.parametrize("error", [apsw.CorruptError, apsw.IOError, apsw.NotADBError, apsw.FullError])
def test_a_fault_of_the_file_inside_a_write_is_a_fault_of_ours_with_the_files_name(
    tmp_path: Path, error: type[apsw.Error]
):
    database = Database(tmp_path / "x.db", SCHEMA)

    def fail(connection: Connection) -> None:
        add_one(connection)
        raise error("from inside")

    with pytest.raises((Damaged, OurFault), match=r"x\.db"):
        database.write_now(fail)
    assert database.write_now(add_one) == 1
    database.close()


async def test_a_cancelled_write_happens_completely_or_not_at_all_and_others_continue(tmp_path: Path):
    database = Database(tmp_path / "x.db", SCHEMA)
    started, release = trio.Event(), trio.Event()
    token = trio.lowlevel.current_trio_token()
    finished: list[str] = []

    def slow(connection: Connection) -> int:
        trio.from_thread.run_sync(started.set, trio_token=token)
        trio.from_thread.run(release.wait, trio_token=token)
        return add_one(connection)

    async def write(name: str, work: Callable[[Connection], int], scope: trio.CancelScope) -> None:
        with scope:
            await database.write(work)
            finished.append(name)

    holding, waiting, patient = trio.CancelScope(), trio.CancelScope(), trio.CancelScope()
    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(write, "holding", slow, holding)
            await started.wait()
            nursery.start_soon(write, "waiting", add_one, waiting)
            nursery.start_soon(write, "patient", add_one, patient)
            await trio.testing.wait_all_tasks_blocked()
            holding.cancel()
            waiting.cancel()
            await trio.testing.wait_all_tasks_blocked()
            release.set()
    assert "patient" in finished
    assert "waiting" not in finished
    assert count(database) == 2, "the one in the thread happened whole, the one that waited never"
    assert database._pending == []
    assert await database.write(add_one) == 3
    database.close()


async def test_more_writers_than_places_wait_for_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(db, "PENDING_MAX", 4)
    database = Database(tmp_path / "x.db", SCHEMA, durable=False)
    most = 0

    def look(connection: Connection) -> int:
        nonlocal most
        most = max(most, len(database._pending))
        return add_one(connection)

    async with trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(database.write, look)
    assert count(database) == 50
    assert most <= 4
    database.close()


def test_the_log_of_a_long_run_of_writes_stays_small(tmp_path: Path):
    """The journal does not grow with the number of writes."""
    path = tmp_path / "x.db"
    database = Database(path, SCHEMA, durable=False)
    for _ in range(3000):
        database.write_now(
            lambda c: c.execute("INSERT OR REPLACE INTO blob (rowid, data) VALUES (1, ?)", (os.urandom(4000),))
        )
    assert Path(f"{path}-wal").stat().st_size < db.JOURNAL_BYTES_MAX
    database.close()


def test_a_log_that_a_reader_pinned_is_cut_back_once_it_is_gone(tmp_path: Path):
    """An outside reader keeps its view through many writes; two ordinary writes after it ended the log is small
    again.
    """
    path = tmp_path / "x.db"
    database = Database(path, SCHEMA, durable=False)
    database.write_now(add_one)
    pinned = apsw.Connection(str(path))
    pinned.execute("BEGIN")
    assert pinned.execute("SELECT count(*) FROM blob").get == 0
    for _ in range(24):
        database.write_now(
            lambda c: c.execute("INSERT OR REPLACE INTO blob (rowid, data) VALUES (1, ?)", (bytes(1 << 20),))
        )
    assert Path(f"{path}-wal").stat().st_size > db.JOURNAL_BYTES_MAX, "the reader pins nothing: this test shows nothing"
    assert pinned.execute("SELECT count(*) FROM blob").get == 0
    pinned.close()
    for _ in range(2):
        database.write_now(add_one)
    assert Path(f"{path}-wal").stat().st_size <= db.JOURNAL_BYTES_MAX
    database.close()


def test_a_reader_cannot_write_and_sees_committed_data(tmp_path: Path):
    database = Database(tmp_path / "x.db", SCHEMA)
    with pytest.raises(apsw.ReadOnlyError):
        database.reader.execute("DELETE FROM counter")
    database.write_now(add_one)
    assert count(database) == 1
    database.close()


# Opening
# ---------------------------------------------------------------------------------------------------------------


def filled(path: Path, rows: int = 400) -> None:
    """A closed database of some hundred pages."""
    database = Database(path, SCHEMA, durable=False)
    database.write_now(lambda c: [c.execute("INSERT INTO blob VALUES (?)", (os.urandom(900),)) for _ in range(rows)])
    database.write_now(add_one)
    database.close()


def test_files_are_private_from_the_first_moment(tmp_path: Path):
    """Under the most careless umask."""
    before = os.umask(0)
    try:
        database = Database(tmp_path / "x.db", SCHEMA)
        database.write_now(add_one)
        modes = {p.name: stat.S_IMODE(p.stat().st_mode) for p in tmp_path.iterdir()}
        database.close()
    finally:
        os.umask(before)
    assert set(modes) == {"x.db", "x.db-wal", "x.db-shm"}
    assert set(modes.values()) == {0o600}


def test_pragmas_are_those_promised(tmp_path: Path):
    """What is acknowledged waits for the disk unless it may be lost."""
    for durable, synchronous in ((True, 2), (False, 1)):
        database = Database(tmp_path / f"{durable}.db", SCHEMA, durable=durable)
        writer = database._writer
        got = {
            name: writer.execute(f"PRAGMA {name}").get
            for name in ("journal_mode", "synchronous", "foreign_keys", "trusted_schema")
        }
        assert got == {"journal_mode": "wal", "synchronous": synchronous, "foreign_keys": 1, "trusted_schema": 0}
        database.close()


def test_a_schema_grows_by_one_script_a_version(tmp_path: Path):
    path = tmp_path / "x.db"
    filled(path)
    grown = (*SCHEMA, "ALTER TABLE counter ADD COLUMN note TEXT", "CREATE TABLE later (x)")
    database = Database(path, grown)
    assert database.reader.execute("SELECT note FROM counter").get is None
    assert database.reader.execute("PRAGMA user_version").get == 3
    database.close()
    Database(path, grown).close()


def test_no_backup_is_made_of_new_current_or_reproducible_databases(tmp_path: Path):
    grown = (*SCHEMA, "CREATE TABLE later (x)")
    Database(tmp_path / "new.db", grown).close()
    Database(tmp_path / "new.db", grown).close()
    Database(tmp_path / "view.db", SCHEMA, durable=False).close()
    Database(tmp_path / "view.db", grown, durable=False).close()
    assert not list(tmp_path.glob("*version*"))


def test_a_migration_is_refused_if_the_backup_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    path = tmp_path / "x.db"
    filled(path)

    def full(*_: object) -> None:
        raise apsw.FullError("full")

    monkeypatch.setattr(db, "sync", full)
    with pytest.raises(StorageFull):
        Database(path, (*SCHEMA, "CREATE TABLE later (x)"))
    monkeypatch.undo()
    database = Database(path, SCHEMA)
    assert count(database) == 1
    database.close()
    assert sorted(p.name for p in tmp_path.iterdir()) == ["x.db"]


def test_a_file_of_a_newer_version_is_refused_and_left_as_it_was(tmp_path: Path):
    path = tmp_path / "x.db"
    Database(path, (*SCHEMA, "CREATE TABLE later (x)")).close()
    before = path.read_bytes()
    with pytest.raises(Refused, match="newer version") as caught:
        Database(path, SCHEMA)
    assert caught.value.hint
    assert path.read_bytes() == before
    held = [file.path for file in psutil.Process().open_files()]
    assert not [name for name in held if name.startswith(str(tmp_path))], "nothing stays open behind a refusal"


def test_a_failing_migration_leaves_the_old_version(tmp_path: Path):
    path = tmp_path / "x.db"
    filled(path)
    with pytest.raises(apsw.SQLError):
        Database(path, (*SCHEMA, "CREATE TABLE later (x)", "nonsense"))
    database = Database(path, SCHEMA)
    assert database.reader.execute("SELECT count(*) FROM sqlite_schema WHERE name='later'").get == 0
    assert count(database) == 1
    database.close()


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_file_is_named_and_kept(tmp_path: Path, damage: str):
    """No crash, no hang, no quiet empty start; the file stays for a person to look at."""
    path = tmp_path / "x.db"
    filled(path)
    DAMAGE[damage](path)
    before = path.read_bytes()
    with pytest.raises(Damaged) as caught:
        Database(path, SCHEMA)
    assert caught.value.path == str(path)
    assert str(path) in caught.value.message
    assert caught.value.hint
    assert path.read_bytes() == before


def test_a_directory_in_the_files_place_is_named(tmp_path: Path):
    (tmp_path / "x.db").mkdir()
    with pytest.raises(Damaged, match="not a file"):
        Database(tmp_path / "x.db", SCHEMA)


@pytest.mark.parametrize("name", ["folder/missing/x.db", "x" * 300])
def test_a_place_that_cannot_be_is_our_fault_with_a_hint(tmp_path: Path, name: str):
    with pytest.raises(OurFault) as caught:
        Database(tmp_path / name, SCHEMA)
    assert caught.value.hint


def test_a_lost_shared_memory_file_is_made_again_and_nothing_is_lost(tmp_path: Path):
    """Delete -shm beside a journal that a killed process left."""
    path = tmp_path / "x.db"
    keep = tmp_path / "keep"
    database = Database(path, SCHEMA)
    for _ in range(5):
        database.write_now(add_one)
    keep.mkdir()
    for name in ("x.db", "x.db-wal"):
        shutil.copy(tmp_path / name, keep / name)
    database.close()
    recovered = Database(keep / "x.db", SCHEMA)
    assert count(recovered) == 5
    recovered.close()


@pytest.mark.parametrize("wal", ["zeroed", "torn", "garbage"])
def test_a_damaged_journal_leaves_a_valid_database(tmp_path: Path, wal: str):
    """What the journal cannot prove does not count; what was in the file before does."""
    path, keep = tmp_path / "x.db", tmp_path / "keep"
    database = Database(path, SCHEMA)
    database.write_now(add_one)
    database._writer.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    database.write_now(add_one)
    keep.mkdir()
    for name in ("x.db", "x.db-wal"):
        shutil.copy(tmp_path / name, keep / name)
    database.close()
    journal = keep / "x.db-wal"
    size = journal.stat().st_size
    journal.write_bytes(
        {"zeroed": bytes(size), "torn": journal.read_bytes()[: size - 100], "garbage": os.urandom(size)}[wal]
    )
    recovered = Database(keep / "x.db", SCHEMA)
    assert count(recovered) == 1
    assert recovered.reader.execute("PRAGMA integrity_check").get == "ok"
    recovered.close()


def test_an_empty_file_is_a_new_database(tmp_path: Path):
    """A crash between making the file and the first page leaves one; what must not be empty is its owner's to check."""
    (tmp_path / "x.db").touch()
    database = Database(tmp_path / "x.db", SCHEMA)
    assert count(database) == 0
    database.close()


@pytest.mark.parametrize(("kind", "name"), (db._NETWORK_FILE_SYSTEMS | db._CLUSTER_FILE_SYSTEMS).items())
def test_a_network_disk_is_refused_with_a_hint(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: int | str, name: str
):
    monkeypatch.setattr(db, "_file_system_type", lambda folder: kind)
    with pytest.raises(Refused, match=name) as caught:
        Database(tmp_path / "x.db", SCHEMA)
    assert "--home" in caught.value.hint
    assert not list(tmp_path.iterdir())


def test_a_home_that_is_on_lustre_already_still_opens(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    Database(tmp_path / "x.db", SCHEMA).close()
    monkeypatch.setattr(db, "_file_system_type", lambda folder: 0x0BD00BD0)
    for name in ("x.db", "new.db"):
        Database(tmp_path / name, SCHEMA).close()


def test_a_local_disk_is_known_as_such(tmp_path: Path):
    assert db._file_system_type(os.fsencode(tmp_path)) not in db._NETWORK_FILE_SYSTEMS
    with pytest.raises(OSError, match="statfs"):
        db._file_system_type(b"/no such folder")


def test_the_type_of_a_file_system_on_macos_is_its_name():
    """Layout of ``struct statfs`` with 64-bit inodes: three sizes, five counts, id, owner, type, flags,
    subtype, name.
    """
    head = struct.pack("=Ii5Q8sIIII", 4096, 1 << 20, 1, 2, 3, 4, 5, bytes(8), 501, 23, 0, 0)
    assert db._type_in(head + b"smbfs".ljust(16, b"\0") + b"/Volumes/x".ljust(1024, b"\0"), "darwin") == "smbfs"


def test_durable_databases_are_synced_through_the_disk_cache_on_macos(tmp_path: Path):
    for durable in (True, False):
        database = Database(tmp_path / f"{durable}.db", SCHEMA, durable=durable)
        assert database._writer.execute("PRAGMA fullfsync").get == durable
        database.close()


# Killed and full -----------------------------------------------------------------------------------------------------


async def test_a_full_database_acknowledges_nothing_it_did_not_keep(tmp_path: Path):
    database = Database(tmp_path / "x.db", SCHEMA)
    database._writer.execute("PRAGMA max_page_count=40")
    kept: list[int] = []
    full = 0

    def put(number: int, connection: Connection) -> int:
        connection.execute("INSERT INTO blob (rowid, data) VALUES (?, ?)", (number, os.urandom(3000)))
        return number

    async def one(number: int) -> None:
        nonlocal full
        try:
            kept.append(await database.write(lambda c: put(number, c)))
        except StorageFull:
            full += 1

    for start in range(1, 100, 5):
        async with trio.open_nursery() as nursery:
            for number in range(start, start + 5):
                nursery.start_soon(one, number)
    rows = {row[0] for row in database.reader.execute("SELECT rowid FROM blob")}
    assert rows == set(kept)
    assert full > 0
    database._writer.execute("PRAGMA max_page_count=4000")
    assert database.write_now(lambda c: put(1000, c)) == 1000
    database.close()


@pytest.mark.parametrize(
    ("error", "family"),
    [
        (apsw.FullError, StorageFull),
        (apsw.CorruptError, Damaged),
        (apsw.NotADBError, Damaged),
        (apsw.ReadOnlyError, OurFault),
        (apsw.CantOpenError, OurFault),
        (apsw.IOError, OurFault),
        (apsw.BusyError, OurFault),
        (apsw.LockedError, OurFault),
    ],
)
def test_every_sqlite_error_is_translated_with_file_and_hint(error: type[apsw.Error], family: type[MeshError]):
    fault = db.fault_of(error("why"), Path("/somewhere/x.db"))
    assert isinstance(fault, family)
    assert "x.db" in str(fault)
    assert fault.hint  # type: ignore[attr-defined]
    mistake = apsw.SQLError("syntax")
    assert db.fault_of(mistake, Path("x.db")) is mistake


async def test_a_lock_held_by_another_program_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(db, "BUSY_TIMEOUT_MS", 50)
    database = Database(tmp_path / "x.db", SCHEMA)
    other = apsw.Connection(str(tmp_path / "x.db"))
    other.execute("BEGIN IMMEDIATE")
    with pytest.raises(OurFault, match="locked"):
        await database.write(add_one)
    other.execute("ROLLBACK")
    assert await database.write(add_one) == 1
    other.close()
    database.close()


def test_a_migration_that_the_database_undid_by_itself_keeps_its_reason(tmp_path: Path) -> None:
    """A full disk ends the transaction; a second undoing must not take the place of what went wrong."""
    undone = (
        "CREATE TABLE once (name TEXT PRIMARY KEY); INSERT INTO once VALUES ('x'); "
        "INSERT OR ROLLBACK INTO once VALUES ('x');"
    )
    with pytest.raises(apsw.ConstraintError):
        Database(tmp_path / "new.db", (undone,))
    Database(tmp_path / "new.db", SCHEMA).close()


def bytes_in(folder: Path) -> bytes:
    return b"".join(path.read_bytes() for path in folder.iterdir())


async def test_deleted_content_can_be_erased_from_the_files(tmp_path: Path) -> None:
    database = Database(tmp_path / "x.db", SCHEMA)
    for number in range(300):
        database.write_now(
            lambda c, number=number: c.execute("INSERT INTO blob VALUES (?)", (b"mark-%d." % number * 9,))
        )
    await database.write(lambda c: c.execute("DELETE FROM blob WHERE rowid%2=0"))
    await database.erase_deleted()
    held = bytes_in(tmp_path)
    assert [b"mark-%d." % number in held for number in range(300)] == [number % 2 == 0 for number in range(300)]
    with apsw.Connection(str(tmp_path / "x.db")) as other:
        reading = other.execute("SELECT * FROM blob")
        next(reading)
        database.write_now(add_one)
        database._writer.set_busy_timeout(1)
        with pytest.raises(OurFault, match="being read"):
            await database.erase_deleted()
        reading.close()
    other.close()
    database.close()


def test_no_migration_without_a_sound_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    path = tmp_path / "x.db"
    filled(path)
    with monkeypatch.context() as failing:
        failing.setattr(db, "_on_its_own", lambda path, work: ("row 1 missing from index", 1))
        with pytest.raises(OurFault, match="so nothing was changed"):
            Database(path, (*SCHEMA, "CREATE TABLE later (x)"))
    assert db.read_schema_version(path) == 1
    assert not list(tmp_path.glob("*version*"))


def test_a_newer_database_is_refused_with_a_way_back_that_works(tmp_path: Path):
    path = tmp_path / "x.db"
    filled(path)
    Database(path, (*SCHEMA, "CREATE TABLE later (x)")).close()
    with pytest.raises(Refused) as refused:
        Database(path, SCHEMA)
    assert (refused.value.reason, "rename x.db.version-1" in refused.value.hint) == ("newer_database", True)
    with pytest.raises(Refused) as refused:
        Database(path, SCHEMA, durable=False)
    assert refused.value.hint.endswith("it is rebuilt")
    for ending in ("", "-wal", "-shm"):
        (tmp_path / f"x.db{ending}").unlink(missing_ok=True)
    (tmp_path / "x.db.version-1").rename(path)
    Database(path, SCHEMA).close()


def test_old_copies_and_those_of_a_killed_migration_are_deleted(tmp_path: Path):
    path = tmp_path / "x.db"
    filled(path)
    ages_s = {
        "x.db.version-0": db.COPY_KEPT_S + 9,
        ".x.db.7.copy": 3600,
        ".x.db.8.copy": -3600,
        "x.db.version-1": 3600,
        "y.db.version-1": 10**8,
        "x.db.version-0.mine": 10**8,
    }
    for name, age_s in ages_s.items():
        (tmp_path / name).touch()
        os.utime(tmp_path / name, (0, path.stat().st_mtime - age_s))
    Database(path, SCHEMA).close()
    assert [name for name in ages_s if not (tmp_path / name).exists()] == ["x.db.version-0", ".x.db.7.copy"]


@pytest.mark.parametrize("state", ["open", "damaged", "missing"])
def test_a_restored_database_equals_its_copy_whatever_log_lies_beside_it(tmp_path: Path, state: str):
    path, copy = tmp_path / "x.db", tmp_path / "copy.db"
    filled(path)
    db.put_stamp(path, 7)
    db.copy_database(path, copy)
    later = Database(path, (*SCHEMA, "DELETE FROM blob"))
    if state != "open":
        log = (tmp_path / "x.db-wal").read_bytes()
        later.close()
        path.unlink() if state == "missing" else path.write_bytes(b"no database" * 999)
        (tmp_path / "x.db-wal").write_bytes(log if state == "missing" else log[::-1])
    db.restore_database(copy, path)
    if state == "open":
        assert later.reader.execute("SELECT count(*) FROM blob").get > 0
        later.close()
    found = [
        db._on_its_own(one, lambda connection: connection.execute("SELECT * FROM blob").fetchall())
        for one in (path, copy)
    ]
    assert found[0] == found[1] != []
    assert (db.read_schema_version(path), db.read_stamp(path)) == (1, 7)
