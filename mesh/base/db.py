"""SQLite databases that can be written: pragmas, migrations, one writer per file, typed errors.

Point reads run directly on a read connection (microseconds). Writes run in a thread, and are committed in groups:
the caller that gets the writer's lock commits every write that is waiting, so a hundred of them cost one disk sync.
SQL statements belong to the modules that own a schema, as functions that take a connection.
"""

from __future__ import annotations

import os
import stat
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

import apsw
import outcome

from mesh.base.disk import sync_to_disk
from mesh.base.errors import Damaged, OurFault, Refused

if TYPE_CHECKING:
    import trio

Connection = apsw.Connection
SqlError = apsw.Error
Schema = Sequence[str | Callable[[Connection], None]]
"""One step per version, oldest first: an SQL script, or a function for data that SQL cannot convert."""
T = TypeVar("T")
P = ParamSpec("P")

PENDING_MAX = 1024
"""Maximum number of writes that may wait for the writer connection; further callers wait until there is room."""
BUSY_TIMEOUT_MS = 5_000
"""Time that a statement waits for a database locked by another process, before it fails."""
JOURNAL_BYTES_MAX = 16 << 20
"""A write-ahead log that is larger than this is truncated at the next checkpoint."""
CACHE_KIB = 4_096
"""Pages that a connection for work in bulk keeps in memory. The others keep less, since a node has sixteen and all fill
up in time.
"""
_WRITER_CACHE_KIB, _READER_CACHE_KIB = 1_024, 512
CHECKED_AT_OPEN_BYTES_MAX = 8 << 20
"""Size up to which a database with ``check_later`` is checked when it is opened, since that takes time in proportion to
it.
"""
COPY_KEPT_S = 30 * 86_400
"""Age from which the copy that a migration kept is deleted, when the database is next opened."""
WASTED_BYTES_MAX = 8 << 20
"""Free space in a file that does not shrink by itself, as earlier versions made them; with more, and a quarter of the
file, it is rewritten.
"""
_NETWORK_FILE_SYSTEMS: dict[int | str, str] = {
    0x6969: "NFS",
    0xFF534D42: "CIFS",
    0xFE534D42: "SMB2",
    0x517B: "SMB",
    0x5346414F: "AFS",
    0x6B414653: "AFS",
    0x73757245: "Coda",
    0x7461636F: "OCFS2",
    "nfs": "NFS",
    "smbfs": "SMB",
    "afpfs": "AFP",
    "webdav": "WebDAV",
}
"""File systems that are refused: types on Linux, names on macOS. FUSE and 9p are not in the list, because local disks
can have these types: gVisor reports 9p for every directory of a container."""
_CLUSTER_FILE_SYSTEMS: dict[int | str, str] = {
    0x0BD00BD0: "Lustre",
    0x47504653: "GPFS",
    0x00C36400: "CephFS",
    0x19830326: "BeeGFS",
    0x01161970: "GFS2",
    0xAAD7AAEA: "PanFS",
}
"""Further refused ones. Versions before 0.4.0 accepted them, so a home that has databases there still opens."""


class StorageFull(OurFault):
    """The disk is full."""

    kind = "disk_full"


def fault_of(error: apsw.Error, path: Path) -> Exception:
    """Translate a SQLite error into one of the product's errors.

    Args:
        error: The error raised by apsw.
        path: The database file concerned.

    Returns:
        The exception to raise; ``error`` itself where no other class fits.
    """
    if isinstance(error, apsw.FullError):
        return StorageFull(
            f"the disk is full: {path.name} could not be written", hint="free some space; nothing acknowledged is lost"
        )
    if isinstance(error, (apsw.CorruptError, apsw.NotADBError)):
        return Damaged(f"{path} is damaged", path=str(path), hint="see what to do: hivemesh doctor")
    if isinstance(error, (apsw.ReadOnlyError, apsw.CantOpenError, apsw.PermissionsError, apsw.AuthError, apsw.IOError)):
        return OurFault(f"{path} cannot be written: {error}", hint="check the folder's rights and the disk")
    if isinstance(error, (apsw.BusyError, apsw.LockedError)):
        return OurFault(
            f"{path.name} is locked by another program", hint="try again; if it stays, see which program holds it"
        )
    return error


def _connect(path: Path, schema: Schema, *, durable: bool, check_later: bool) -> apsw.Connection:
    """Open, check and migrate a database; the caller translates errors. A file that is refused stays unchanged."""
    connection = apsw.Connection(str(path))
    try:
        _prepare(connection, path, schema, durable=durable, check_later=check_later)
    except BaseException:
        connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
        connection.close()
        raise
    return connection


def _prepare(connection: apsw.Connection, path: Path, schema: Schema, *, durable: bool, check_later: bool) -> None:
    connection.set_busy_timeout(BUSY_TIMEOUT_MS)
    if not connection.execute("PRAGMA auto_vacuum").get:
        # Holds for a new file, and for an older one from its next VACUUM on.
        connection.execute("PRAGMA auto_vacuum=FULL")
    connection.execute("PRAGMA journal_mode=WAL")
    connection.execute(f"PRAGMA synchronous={'FULL' if durable else 'NORMAL'}")
    connection.execute(f"PRAGMA fullfsync={int(durable)}")  # On macOS, a plain fsync leaves data in the disk's cache.
    connection.execute(f"PRAGMA journal_size_limit={JOURNAL_BYTES_MAX}")
    connection.execute(f"PRAGMA cache_size=-{_WRITER_CACHE_KIB if durable else CACHE_KIB}")
    connection.execute("PRAGMA temp_store=MEMORY")  # Otherwise the pages that a savepoint changes are copied to a file.
    connection.execute("PRAGMA foreign_keys=ON")
    connection.execute("PRAGMA trusted_schema=OFF")
    connection.execute("PRAGMA secure_delete=ON")
    version = connection.execute("PRAGMA user_version").get
    is_suspect = suspect_mark(path).exists()
    if is_suspect or not (check_later and _is_large(connection) and version == len(schema)):
        # Only the slower check finds an index that does not fit its table, as a read may have.
        if connection.execute(f"PRAGMA {'integrity' if is_suspect else 'quick'}_check(1)").get != "ok":
            raise apsw.CorruptError("quick_check")
        with suppress(OSError):
            suspect_mark(path).unlink()
    if durable and 0 < version < len(schema):
        _keep_copy(connection, path, version)
    _migrate(connection, path, schema, durable=durable)
    if durable:
        _remove_old_copies(path)


def _is_large(connection: apsw.Connection) -> bool:
    return bool(
        connection.execute("PRAGMA page_count").get * connection.execute("PRAGMA page_size").get
        > CHECKED_AT_OPEN_BYTES_MAX
    )


def suspect_mark(path: Path) -> Path:
    """Return the file whose presence has a database checked when it is opened, whatever its size."""
    return path.with_name(f"{path.name}.suspect")


def note_fault(error: apsw.Error, path: Path) -> Exception:
    """Translate an error as :func:`fault_of` does, and have a database that is damaged checked when it is
    next opened.
    """
    fault = fault_of(error, path)
    if isinstance(fault, Damaged):
        with suppress(OSError):
            suspect_mark(path).touch(0o600)
    return fault


def _migrate(connection: apsw.Connection, path: Path, schema: Schema, *, durable: bool) -> None:
    """Bring the schema up to date: one step per version, all in one transaction."""
    if connection.execute("PRAGMA user_version").get == len(schema):
        return
    connection.execute("BEGIN IMMEDIATE")
    try:
        version = connection.execute("PRAGMA user_version").get
        if version > len(schema):
            raise _too_new(path, len(schema), durable=durable)
        for step in schema[version:]:
            if isinstance(step, str):
                connection.execute(step, can_cache=False)  # It never runs again.
            else:
                step(connection)
        connection.execute(f"PRAGMA user_version={len(schema)}")
    except BaseException:
        # A full or failing disk ends the transaction by itself; a second rollback would hide the reason.
        if connection.in_transaction:
            connection.execute("ROLLBACK")
        raise
    connection.execute("COMMIT")


def sync(path: Path) -> None:
    """Wait until a file's content, or a directory's entries, are on the disk."""
    handle = os.open(path, os.O_RDONLY)
    try:
        sync_to_disk(handle)
    finally:
        os.close(handle)


def replace_private(path: Path, parts: Iterable[bytes], *, durable: bool = True) -> None:
    """Replace a file atomically with one that only its owner can read; raises OSError."""
    aside = path.with_name(f".{path.name}.{os.getpid()}.new")
    try:
        with open(aside, "wb", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW, 0o600)) as file:
            file.writelines(parts)
        if durable:
            sync(aside)
        os.replace(aside, path)
        if durable:
            sync(path.parent)
    finally:
        aside.unlink(missing_ok=True)


def _too_new(path: Path, known: int, *, durable: bool) -> Refused:
    """Describe a database of a newer format, and the way back to one that this version reads."""
    copies = [
        copy for version in range(known, 0, -1) if (copy := path.with_name(f"{path.name}.version-{version}")).exists()
    ]
    away = f"move {path} and its -wal and -shm files away"
    back = (
        f"{away}, and rename {copies[0].name}; changes since the upgrade are lost"
        if copies
        else "restore a backup that this version made"
    )
    hint = f"update hivemesh on this machine; or {back if durable else f'{away}; it is rebuilt'}"
    return Refused(f"{path.name} was written by a newer version of hivemesh", reason="newer_database", hint=hint)


def _keep_copy(connection: apsw.Connection, path: Path, version: int) -> None:
    """Back up a database before its schema changes; the copy replaces the previous one."""
    kept = path.with_name(f"{path.name}.version-{version}")
    if _write_copy(connection, kept, path.with_name(f".{path.name}.{os.getpid()}.copy"), version):
        for older in path.parent.glob(f"{path.name}.version-*"):
            if older != kept:
                older.unlink(missing_ok=True)
        sync(path.parent)


def _write_copy(connection: apsw.Connection, target: Path, aside: Path, version: int) -> bool:
    """Write a copy, check it, and give it its name in one step; returns False if another process has migrated the
    database meanwhile.
    """
    try:
        os.close(os.open(aside, os.O_CREAT | os.O_TRUNC | os.O_RDWR, 0o600))
        connection.execute("VACUUM INTO ?", (str(aside),))
        state, found = _on_its_own(
            aside, lambda copy: (copy.execute("PRAGMA quick_check(1)").get, copy.execute("PRAGMA user_version").get)
        )
        if state != "ok":
            raise OurFault(f"the copy {target} is damaged, so nothing was changed", hint="check the disk")
        if found != version:
            return False
        sync(aside)
        os.replace(aside, target)
        sync(target.parent)
        return True
    finally:
        aside.unlink(missing_ok=True)


def _remove_old_copies(path: Path) -> None:
    """Delete the copy from a migration long ago, and what a killed migration left of one."""
    with suppress(OSError):
        for name in os.listdir(path.parent):
            stem, _, version = name.rpartition(".version-")
            is_kept, is_left = (
                stem == path.name and version.isdigit(),
                name.startswith(f".{path.name}.") and ".copy" in name,
            )
            if (is_kept or is_left) and time.time() - os.stat(path.parent / name).st_mtime > (
                COPY_KEPT_S if is_kept else 60
            ):
                os.unlink(path.parent / name)


def read_schema_version(path: Path) -> int:
    """Read the number of a database's format; raises Damaged or OurFault."""
    return _on_its_own(path, lambda connection: int(connection.execute("PRAGMA user_version").get))


def copy_database(path: Path, target: Path) -> None:
    """Write a checked copy of a database, durably; raises StorageFull, Damaged, OurFault or OSError."""
    _on_its_own(
        path,
        lambda connection: _write_copy(
            connection,
            target,
            target.with_name(f".{target.name}.{os.getpid()}.copy"),
            connection.execute("PRAGMA user_version").get,
        ),
    )


def restore_database(copy: Path, path: Path) -> None:
    """Give a database the content of a copy in one transaction, so that other processes may have it open; a damaged one
    is replaced.

    Raises:
        StorageFull, Damaged, OurFault, OSError: It is unchanged, or still damaged.
    """

    def work(connection: Connection) -> None:
        connection.execute("PRAGMA synchronous=FULL; PRAGMA fullfsync=1")
        with (
            closing(apsw.Connection(str(copy), flags=apsw.SQLITE_OPEN_READONLY)) as source,
            connection.backup("main", source, "main") as backup,
        ):
            backup.step()

    with suppress(Damaged):
        if path.exists():
            return _on_its_own(path, work)
    for ending in ("-wal", "-shm", ""):
        path.with_name(path.name + ending).unlink(missing_ok=True)
    return copy_database(copy, path)


def network_disk(folder: Path) -> str:
    """Name the network file system of a folder; empty for a local or missing one."""
    try:
        return (_NETWORK_FILE_SYSTEMS | _CLUSTER_FILE_SYSTEMS).get(_file_system_type(os.fsencode(folder)), "")
    except OSError:
        return ""


def _refuse_network_disk(path: Path) -> None:
    """Refuse a database on a network file system: SQLite's WAL mode needs shared memory, which those lack."""
    name = network_disk(path.parent)
    if name in _CLUSTER_FILE_SYSTEMS.values() and any(any(folder.glob("*.db")) for folder in path.parents[:2]):
        return
    if name:
        raise Refused(
            f"{path.parent} is on a network disk ({name})",
            reason="network_disk",
            hint="put the home on a local disk: --home DIR or HIVEMESH_HOME",
        )


def _file_system_type(folder: bytes) -> int | str:
    """Return the file system's type number on Linux and its name on macOS; 0 on other systems."""
    import ctypes
    import sys

    if sys.platform not in ("linux", "darwin"):
        return 0
    libc = ctypes.CDLL(None, use_errno=True)
    # On macOS for Intel, the plain name is an older call with another result.
    statfs = getattr(libc, "statfs$INODE64", libc.statfs)
    buffer = ctypes.create_string_buffer(4096)
    if statfs(folder, buffer) != 0:
        raise OSError(ctypes.get_errno(), "statfs")
    return _type_in(buffer.raw, sys.platform)


def _type_in(statfs: bytes, platform: str) -> int | str:
    """Read the file system's type from a ``struct statfs``: f_type on Linux, f_fstypename on macOS."""
    if platform == "darwin":
        return statfs[72:88].partition(b"\0")[0].decode("ascii", errors="replace")
    return int.from_bytes(statfs[:4], "little")


class _Pending:
    __slots__ = ("result", "work")

    def __init__(self, work: Callable[[Connection], Any]) -> None:
        self.work = work
        self.result: outcome.Outcome[Any] | None = None


class Database:
    """One SQLite database with a reader and a writer connection.

    Args:
        path: The file; created with mode 0600 in an existing directory.
        schema: Its steps are never edited, only added.
        durable: True: a commit waits for the disk (FULL). False: it survives a crash of the process only (NORMAL).
        check_later: A large file is opened without reading all of it, unless it is migrated; the caller runs
            :func:`check_in_thread`.

    Raises:
        Damaged: The file is not a valid database.
        Refused: It was written by a newer version, or is on a network disk.
        OurFault: It cannot be opened or written.
    """

    def __init__(self, path: Path, schema: Schema, *, durable: bool = True, check_later: bool = False) -> None:
        self.path = path
        _refuse_network_disk(path)
        is_new = False
        try:
            if path.exists() and not stat.S_ISREG(path.stat().st_mode):
                raise Damaged(f"{path} is not a file", path=str(path), hint="move it away")
            if is_new := not path.exists():
                os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
            self._writer = _connect(path, schema, durable=durable, check_later=check_later)
            self.reader = apsw.Connection(str(path))
            self.reader.set_busy_timeout(BUSY_TIMEOUT_MS)
            self.reader.execute(f"PRAGMA cache_size=-{_READER_CACHE_KIB}")
            self.reader.execute("PRAGMA query_only=ON")
        except apsw.Error as error:
            with suppress(OSError):
                if is_new and not path.stat().st_size:  # Left by a full disk, it would look like one that was emptied.
                    path.unlink()
            raise fault_of(error, path) from error
        except OSError as error:
            raise OurFault(
                f"{path} cannot be opened: {error.strerror}", hint="check the folder's rights and the disk"
            ) from error
        self._pending: list[_Pending] = []
        self._reading = threading.RLock()
        self._turn = threading.Lock()
        self._lock: trio.Lock | None = None
        self._places: trio.Semaphore | None = None

    @cached_property
    def upkeep(self) -> trio.Lock:
        """Held by the check of the file, and by each step of a mass deletion: during a read the log can only grow."""
        import trio

        return trio.Lock()

    def close(self) -> None:
        """Close both connections; further use is a programming mistake."""
        self.reader.close()
        self._writer.close()

    def read(self, work: Callable[Concatenate[Connection, P], T], /, *args: P.args, **options: P.kwargs) -> T:
        """Run statements on the reader connection, one thread at a time; ``work`` gets it and the further arguments.

        Raises:
            Damaged, OurFault: The file cannot be read.
        """
        try:
            with self._reading:
                return work(self.reader, *args, **options)
        except apsw.Error as error:
            raise note_fault(error, self.path) from error

    def write_now(self, work: Callable[Concatenate[Connection, P], T], /, *args: P.args, **options: P.kwargs) -> T:
        """Run one write in its own transaction, blocking. For start-up, short commands and the simulator.

        Args:
            work: Runs the SQL. Its return value is returned; its exception rolls the transaction back.
            *args: Passed to ``work`` after the connection.
            **options: Passed to ``work``.

        Returns:
            The return value of ``work``, after the commit.

        Raises:
            StorageFull, Damaged, OurFault: Nothing was committed.
        """
        entry = _Pending(lambda connection: work(connection, *args, **options))
        self._run_batch([entry])
        assert entry.result is not None
        return entry.result.unwrap()  # type: ignore[no-any-return]

    async def write(self, work: Callable[Concatenate[Connection, P], T], /, *args: P.args, **options: P.kwargs) -> T:
        """Run one write in a thread; returns after the commit.

        Args:
            work: Runs the SQL on the writer connection, in a thread; must not call trio.
            *args: Passed to ``work`` after the connection.
            **options: Passed to ``work``.

        Returns:
            The return value of ``work``.

        Raises:
            StorageFull, Damaged, OurFault: Nothing was committed.

        If cancelled: the write happens completely or not at all; the caller cannot know which.
        """
        import trio

        if self._lock is None or self._places is None:
            self._lock, self._places = trio.Lock(), trio.Semaphore(PENDING_MAX)
        entry = _Pending(lambda connection: work(connection, *args, **options))
        async with self._places:
            self._pending.append(entry)
            try:
                async with self._lock:
                    if entry.result is None:
                        batch, self._pending = self._pending, []
                        with trio.CancelScope(shield=True):
                            await trio.to_thread.run_sync(self._run_batch, batch)
            finally:
                if entry in self._pending:
                    self._pending.remove(entry)
        assert entry.result is not None
        return entry.result.unwrap()  # type: ignore[no-any-return]

    def release_cache(self) -> None:
        """Free the writer's cached pages, unless it is at work. The reader drops its own after each write."""
        if self._turn.acquire(blocking=False):
            try:
                self._writer.release_memory()
            finally:
                self._turn.release()

    async def compact(self) -> None:
        """Give the space of deleted rows back to the file system; writes wait meanwhile.

        Raises:
            StorageFull, Damaged, OurFault: The file keeps its size.
        """
        import trio

        await trio.to_thread.run_sync(self._compact)

    def _compact(self) -> None:
        with self._turn:
            try:
                # The file is cut only by a checkpoint.
                self._writer.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
                free, pages, page_bytes = (
                    self._writer.execute(f"PRAGMA {name}").get for name in ("freelist_count", "page_count", "page_size")
                )
                room = os.statvfs(self.path)
            except apsw.Error as error:
                raise note_fault(error, self.path) from error
            except OSError as error:
                raise OurFault(f"{self.path} cannot be found: {error.strerror}") from None
        # The rewrite needs room for a temporary copy and for the log, and must leave some to other writers.
        if (
            free * page_bytes > WASTED_BYTES_MAX
            and 4 * free > pages
            and room.f_bavail * room.f_frsize > 3 * (pages - free) * page_bytes
        ):
            self._erase_deleted()

    async def erase_deleted(self) -> None:
        """Remove what was deleted from the files too: SQLite keeps it in free space and in the write-ahead log.

        Raises:
            StorageFull, Damaged, OurFault: It may still be in the files.

        If cancelled: it is removed nevertheless.
        """
        import trio

        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self._erase_deleted)

    def _erase_deleted(self) -> None:
        with self._turn:
            try:
                # The temporary copy of a whole database does not belong in memory.
                self._writer.execute("PRAGMA temp_store=FILE; VACUUM; PRAGMA temp_store=MEMORY")
                busy = self._writer.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()[0][0]
            except apsw.Error as error:
                raise note_fault(error, self.path) from error
        if busy:
            raise OurFault(
                f"{self.path.name} is being read by another program, so deleted content may still be in its log",
                hint="repeat the command",
            )

    def _run_batch(self, batch: list[_Pending]) -> None:
        """Run every write in its own savepoint of one transaction; a failed commit fails them all.

        The lock makes a blocking write wait for a batch in a thread: a SQLite connection takes one caller at a time.
        """
        with self._turn:
            self._run_transaction(batch)

    def _run_transaction(self, batch: list[_Pending]) -> None:
        writer = self._writer
        try:
            writer.execute("BEGIN IMMEDIATE")
            for entry in batch:
                self._run_entry(entry)
            writer.execute("COMMIT")
        except apsw.Error as error:
            if writer.in_transaction:
                writer.execute("ROLLBACK")
            for entry in batch:
                entry.result = outcome.Error(note_fault(error, self.path))

    def _run_entry(self, entry: _Pending) -> None:
        """Run one write.

        Raises where SQLite rolled back the whole transaction, which then fails every write of the batch.
        """
        writer = self._writer
        writer.execute("SAVEPOINT entry")
        entry.result = outcome.capture(entry.work, writer)
        if isinstance(entry.result, outcome.Error):
            error = entry.result.error
            if isinstance(error, apsw.Error):
                if isinstance(error, apsw.FullError) or not writer.in_transaction:
                    raise error
                entry.result = outcome.Error(note_fault(error, self.path))
            writer.execute("ROLLBACK TO entry")
        writer.execute("RELEASE entry")


def check_readable(path: Path, is_cancelled: Callable[[], bool] | None = None) -> None:
    """Check the structure of a database without changing it; another process may have it open.

    Args:
        path: The file.
        is_cancelled: Asked now and then; if it returns True, the check ends with an error.

    Raises:
        Damaged: It is damaged, and is checked when it is next opened, whatever its size.
        OurFault: It cannot be read.
    """
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as connection:
            connection.set_busy_timeout(BUSY_TIMEOUT_MS)
            connection.set_progress_handler(is_cancelled, 1_000_000)
            if connection.execute("PRAGMA quick_check(1)").get != "ok":
                raise apsw.CorruptError("quick_check")
    except apsw.Error as error:
        is_known = isinstance(error, apsw.InterruptError) or fault_of(error, path) is not error
        raise note_fault(error if is_known else apsw.CorruptError(), path) from error


async def check_in_thread(path: Path) -> None:
    """Run :func:`check_readable` while reads and writes go on; a cancellation ends it."""
    import trio

    cancelled = threading.Event()
    try:
        await trio.to_thread.run_sync(check_readable, path, cancelled.is_set, abandon_on_cancel=True)
    finally:
        cancelled.set()


def read_stamp(path: Path) -> int:
    """Read the number that :func:`put_stamp` stored in a database, to recognise a restored backup; 0 where there is
    none.

    Args:
        path: A valid database.

    Raises:
        Damaged, OurFault: It cannot be read.
    """
    return _on_its_own(path, lambda connection: int(connection.execute("PRAGMA application_id").get))


def put_stamp(path: Path, number: int) -> None:
    """Store a number in a database's header, durably. A backup keeps its old number, which reveals it when it is
    restored.

    Args:
        path: A valid database; it may be open elsewhere in this process.
        number: 0 to 2**31 - 1.

    Raises:
        StorageFull, Damaged, OurFault: The number was not stored.
    """

    def work(connection: Connection) -> None:
        connection.execute("PRAGMA synchronous=FULL")
        connection.execute("PRAGMA fullfsync=1")
        connection.execute(f"PRAGMA application_id={int(number)}")

    _on_its_own(path, work)


def _on_its_own(path: Path, work: Callable[[Connection], T]) -> T:
    """Run SQL on a new connection that is closed afterwards."""
    try:
        with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)) as connection:
            connection.set_busy_timeout(BUSY_TIMEOUT_MS)
            return work(connection)
    except apsw.Error as error:
        raise fault_of(error, path) from error
