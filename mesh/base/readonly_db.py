"""Read-only SQLite files: each is written in one go, put in place atomically, and then only read by SELECT; also
another program's database.
"""

from __future__ import annotations

import errno
import os
import re
import shutil
import time
import urllib.parse
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TypeVar

import apsw

from mesh.base.db import BUSY_TIMEOUT_MS, CACHE_KIB, Connection, StorageFull, fault_of, sync
from mesh.base.errors import Damaged, OurFault, Refused

T = TypeVar("T")

BUSY_MS = 500
"""Milliseconds to wait while another program has locked its database."""
READ_STEPS = 4_000
"""Number of SQLite instructions that a read with a time limit runs between two checks of the clock."""


class ReadTooLong(Refused):
    """A read exceeded its time limit."""

    kind = "too_costly"


def write_whole(path: Path, schema: str, fill: Callable[[Connection], T]) -> T:
    """Build a database in a temporary file and replace the old one atomically.

    Readers see either the old file or the new one, never a mixture, and no deleted content remains in pages of the new
    file. Equal input gives equal bytes.

    Args:
        path: The file to create or replace, mode 0600, in an existing directory.
        schema: One SQL script.
        fill: Runs the SQL, in one transaction. If it raises, the old file stays as it was.

    Returns:
        The return value of ``fill``, after the new file is in place and on the disk.

    Raises:
        StorageFull, OurFault: The new file could not be written; the old one is unchanged.
    """
    with _temporary(path, "new") as aside:
        with _writable(aside) as connection:
            connection.execute(schema)
            result = _in_transaction(connection, fill)
        _put_in_place(aside, path)
    return result


def change_whole(path: Path, change: Callable[[Connection], T], source: Path | None = None) -> T:
    """Replace a database atomically by a changed copy of itself, or of ``source``; else like :func:`write_whole`.

    The copy is vacuumed, because even ``secure_delete`` can leave bytes of a row on a page from which it had been
    moved.
    """
    with _temporary(path, "copy") as copy, _temporary(path, "new") as aside:
        shutil.copyfile(source or path, copy)
        with _writable(copy) as connection:
            result = _in_transaction(connection, change)
            connection.execute("VACUUM INTO ?", (str(aside),))
        copy.unlink()
        _put_in_place(aside, path)
    return result


def copy_checked(path: Path, copy: Path) -> None:
    """Copy a database that others may be writing, with all that was committed before, and check every page and index of
    the copy.

    Args:
        path: The database; it is not changed.
        copy: A new file, created with mode 0600. It needs no ``-wal`` beside it.

    Raises:
        Damaged: The database is damaged.
        StorageFull, OurFault: It cannot be read, or the copy cannot be written.
        OSError: The copy cannot be created.
    """
    os.close(os.open(copy, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    try:
        with _readable(path) as source, _writable(copy) as target, target.backup("main", source, "main") as backup:
            backup.step(-1)  # One step is one read transaction, which no writer can make start over.
        # One that was deleted meanwhile would be made anew, empty.
        with closing(apsw.Connection(str(copy), flags=apsw.SQLITE_OPEN_READWRITE)) as connection:
            connection.execute("PRAGMA trusted_schema=OFF")
            if connection.execute("PRAGMA integrity_check(1)").get != "ok":
                raise apsw.CorruptError("integrity_check")
    except apsw.Error as error:
        fault = fault_of(error, path)
        raise (fault_of(apsw.CorruptError(), path) if fault is error else fault) from error


def read_once(path: Path, work: Callable[[Connection], T]) -> T:
    """Read from a database of any version, without migrating or changing it; others may be writing it.

    Raises:
        Damaged, OurFault: It cannot be read, or lacks a table.
    """
    try:
        with _readable(path) as connection:
            return work(connection)
    except apsw.Error as error:
        fault = fault_of(error, path)
        raise (Damaged(f"{path} cannot be read: {error}", path=str(path)) if fault is error else fault) from error


@contextmanager
def _readable(path: Path) -> Iterator[Connection]:
    with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as connection:
        connection.set_busy_timeout(BUSY_TIMEOUT_MS)
        connection.execute("PRAGMA trusted_schema=OFF")
        yield connection


def remove_leftovers(path: Path) -> None:
    """Delete the temporary files of killed writers of a database; the caller makes sure that no writer runs."""
    for other in path.parent.glob(".*"):
        if re.fullmatch(rf"\.{re.escape(path.name)}\.\d+\.(new|copy)(-journal)?", other.name):
            other.unlink(missing_ok=True)


@contextmanager
def _temporary(path: Path, ending: str) -> Iterator[Path]:
    """Provide an empty private file beside a database, and translate the errors of the work on it."""
    aside = path.with_name(f".{path.name}.{os.getpid()}.{ending}")
    try:
        aside.unlink(missing_ok=True)
        os.close(os.open(aside, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
        yield aside
    except apsw.Error as error:
        raise fault_of(error, path) from error
    except OSError as error:
        fault = StorageFull if error.errno == errno.ENOSPC else OurFault
        raise fault(
            f"{path} cannot be written: {error.strerror}", hint="check the folder's rights and the disk"
        ) from error
    finally:
        aside.unlink(missing_ok=True)


@contextmanager
def _writable(aside: Path) -> Iterator[Connection]:
    """Open a temporary file without a journal: a crash leaves only that file behind."""
    with closing(apsw.Connection(str(aside))) as connection:
        connection.execute("PRAGMA journal_mode=OFF").fetchall()
        connection.execute("PRAGMA synchronous=OFF")
        connection.execute(f"PRAGMA cache_size=-{4 * CACHE_KIB}")
        yield connection


def _in_transaction(connection: Connection, work: Callable[[Connection], T]) -> T:
    connection.execute("BEGIN IMMEDIATE")
    result = work(connection)
    connection.execute("COMMIT")
    return result


def _put_in_place(aside: Path, path: Path) -> None:
    sync(aside)
    os.replace(aside, path)
    sync(path.parent)


def _allow_reading(action: int, first: str | None, second: str | None, base: str | None, inner: str | None) -> int:
    """SQLite authorizer that allows SELECT and nothing else: no ATTACH (so no VACUUM INTO either), no PRAGMA but
    data_version, no write.
    """
    if action in (apsw.SQLITE_SELECT, apsw.SQLITE_READ, apsw.SQLITE_FUNCTION):
        return apsw.SQLITE_OK
    if action == apsw.SQLITE_PRAGMA and first == "data_version":
        return apsw.SQLITE_OK
    return apsw.SQLITE_DENY


class WholeFile:
    """Reader of a file made by :func:`write_whole`: immutable, read-only, and limited to SELECT.

    For one caller at a time; each thread opens its own. It keeps reading the file it opened
    after a newer one replaced it.

    Args:
        path: The file.
        changing: The file is another program's database, which it may write meanwhile: SQLite's locks and log are used.

    Raises:
        Damaged: The file is not a valid database.
        OurFault: The file cannot be opened.
    """

    def __init__(self, path: Path, *, changing: bool = False) -> None:
        self.path, self._changing = path, changing
        address = "file:" + urllib.parse.quote(os.fsencode(path)) + ("" if changing else "?immutable=1")
        try:
            self._connection = apsw.Connection(address, flags=apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI)
            self._connection.set_busy_timeout(BUSY_MS)
            self._connection.config(apsw.SQLITE_DBCONFIG_DEFENSIVE, 1)
            self._connection.execute(f"PRAGMA cache_size=-{CACHE_KIB}")
            self._connection.execute("PRAGMA trusted_schema=OFF")
            self._connection.execute("SELECT count(*) FROM sqlite_schema")
            # SQLite takes an emptied file for a new one.
            if not changing and not self._connection.execute("PRAGMA page_count").get:
                self._connection.close()
                raise apsw.CorruptError("empty")
            self._connection.authorizer = _allow_reading
        except apsw.Error as error:
            raise self._fault(error) from error

    def _fault(self, error: apsw.Error) -> BaseException:
        """Convert an error; in another program's database, a missing table is no programming mistake."""
        if self._changing:
            return Damaged(f"{self.path} cannot be read: {error}", path=str(self.path))
        fault = fault_of(error, self.path)
        return (
            Damaged(fault.message, path=fault.path, hint="build it again: hivemesh share index build PATH")
            if isinstance(fault, Damaged)
            else fault
        )

    def close(self) -> None:
        """Close the file; further use is a programming mistake."""
        self._connection.close()

    def read(self, work: Callable[[Connection], T], *, time_ms_max: int) -> T:
        """Run SELECT statements, and interrupt them at a time limit.

        Args:
            work: Runs the SQL.
            time_ms_max: Time limit in milliseconds, after which SQLite stops in the middle of a statement.

        Returns:
            The return value of ``work``.

        Raises:
            ReadTooLong: The time limit was exceeded.
            Damaged, OurFault: The file could not be read.
        """
        end_s = time.monotonic() + time_ms_max / 1000
        self._connection.set_progress_handler(lambda: time.monotonic() > end_s, READ_STEPS)
        try:
            return work(self._connection)
        except apsw.InterruptError:
            raise ReadTooLong(
                f"the search took longer than {time_ms_max} ms",
                reason="too_costly",
                hint="ask with fewer or rarer words",
            ) from None
        except apsw.Error as error:
            raise self._fault(error) from error
        finally:
            self._connection.set_progress_handler(None)


def read_foreign(path: Path, work: Callable[[Connection], T], *, row_bytes_max: int, time_ms_max: int) -> T:
    """Read another machine's file as :meth:`WholeFile.read` does; every error of a statement counts as ``Damaged``."""
    try:
        with closing(WholeFile(path)) as file:
            file.read(lambda db: db.limit(apsw.SQLITE_LIMIT_LENGTH, row_bytes_max), time_ms_max=time_ms_max)
            return file.read(work, time_ms_max=time_ms_max)
    except apsw.Error as error:
        raise Damaged(f"{path} cannot be read", path=str(path)) from error
