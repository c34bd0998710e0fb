"""Audit log in the grants database, and the file beside it that anchors the head of its hash chain.

Every transaction first checks that the log still contains the anchored head. If it does not, a ``cut`` row records the
loss, so the evidence stays when the anchor moves on.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.disk import sync_to_disk
from mesh.base.errors import OurFault, write_fault
from query.access import audit
from query.access.audit import Head, Row

AUDIT_ROWS_MAX = 100_000
"""Rows kept in the audit log; beyond it the oldest are deleted."""

_COLUMNS = "number, at_ms, grant_id, project, operation, outcome, reason, question, remote, quiet"
_LOG = logging.getLogger(__name__)


class AuditLog:
    """Writer of the audit log; all methods but :meth:`anchor` and :meth:`close` run in the caller's transaction.

    Args:
        head_path: The anchor file. It stays open, so a process can write it after giving up access to its folder.
        key: Key of the hash chain.

    Attributes:
        head: The last row, as of the running or the last transaction.
        unwritten: Refused and free requests that were only counted; the next listed row states their number.

    Raises:
        OurFault: The anchor file cannot be opened.
    """

    def __init__(self, head_path: Path, key: bytes) -> None:
        try:
            self._file = open(os.open(head_path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b", buffering=0)  # noqa: SIM115 - until close
        except OSError as error:
            raise OurFault(
                f"{head_path} cannot be opened: {error.strerror}", hint="check the folder's permissions and the disk"
            ) from error
        self._path = head_path
        self._key = key
        self._written = (Head(-1, b""), b"")
        self.head = Head(0, audit.FIRST_LINK)
        self.unwritten = 0

    def close(self) -> None:
        """Close the anchor file."""
        self._file.close()

    def start_anchoring(self, connection: Connection) -> None:
        """Write the first anchor of a log; from then on an empty anchor file counts as a loss.

        Raises:
            OurFault: The anchor file cannot be written.
        """
        if is_anchored(connection):
            return
        try:
            if audit.head_from_untrusted(self._key, self._read()) is None:
                self._write(last_head(connection))
                sync_to_disk(self._file.fileno())
        except OSError as error:
            raise write_fault(self._path, error, hint="check the disk") from error
        connection.execute("UPDATE clock SET anchored = 1")

    def begin(self, connection: Connection, wall_ms: int) -> None:
        """Find the end of the log, and record it if the anchored rows are missing."""
        self.head, stored = last_head(connection), self._read()
        if (self.head, stored) == self._written:
            return
        # The first read may have met another process's write.
        anchored = audit.head_from_untrusted(self._key, stored) or audit.head_from_untrusted(self._key, self._read())
        if anchored is None:
            self.append(connection, wall_ms, b"", "", audit.CUT, text=f"{self._path.name} was missing or damaged")
        else:
            self.require(connection, anchored, self._path.name, wall_ms)

    def require(self, connection: Connection, head: Head, source: str, wall_ms: int) -> bool:
        """Return whether the log contains a head that ``source`` has kept, and append a ``cut`` row if not."""
        if head == self.head or contains(connection, head):
            return True
        self.append(
            connection, wall_ms, b"", "", audit.CUT, text=f"row {head.number}, known from {source}, was missing"
        )
        return False

    def append(
        self,
        connection: Connection,
        wall_ms: int,
        grant: bytes,
        project: str,
        operation: str,
        *,
        reason: str = "",
        text: str = "",
        remote: bytes = b"",
    ) -> int:
        """Append a row and return its number; a reason makes it a refusal, and ``text`` must be escaped already."""
        quiet = 0 if operation == audit.ANSWERS else self.unwritten
        self.unwritten -= quiet
        number, before = self.head.number + 1, self.head.link
        fields = (
            number,
            wall_ms,
            grant,
            project,
            operation,
            "denied" if reason else "done",
            reason,
            text,
            remote,
            quiet,
        )
        self.head = Head(number, audit.link(self._key, before, Row(*fields)))
        connection.execute(
            "INSERT INTO audit VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", (*fields, before, self.head.link)
        )
        return number

    def finish(self, connection: Connection) -> Head:
        """Delete the rows beyond AUDIT_ROWS_MAX; returns the head to anchor after the commit."""
        connection.execute("DELETE FROM audit WHERE number <= ?", (self.head.number - AUDIT_ROWS_MAX,))
        return self.head

    def anchor(self, head: Head) -> None:
        """Store a committed head; after a failure the older anchor stays, which is still true."""
        try:
            self._write(head)
        except OSError as error:
            _LOG.warning("%s cannot be written: %s", self._path, error.strerror)

    def _write(self, head: Head) -> None:
        if head != self._written[0]:
            self._written = (head, audit.head_text(self._key, head).encode().ljust(audit.HEAD_BYTES_MAX))
            os.pwrite(self._file.fileno(), self._written[1], 0)

    def _read(self) -> bytes:
        try:
            return os.pread(self._file.fileno(), audit.HEAD_BYTES_MAX, 0)
        except OSError as error:
            raise OurFault(f"{self._path} cannot be read: {error.strerror}", hint="check the disk") from error


def is_anchored(connection: Connection) -> bool:
    """Return whether the log has had an anchor file."""
    return bool(connection.execute("SELECT anchored FROM clock").get)


def last_head(connection: Connection) -> Head:
    """Read the number and hash of the last row."""
    found = connection.execute("SELECT number, CAST(link AS BLOB) FROM audit ORDER BY number DESC LIMIT 1").get
    return Head(*found) if found else Head(0, audit.FIRST_LINK)


def contains(connection: Connection, head: Head) -> bool:
    """Return whether the log has this row, or has dropped it for its age."""
    found = connection.execute("SELECT link FROM audit WHERE number = ?", (head.number,)).get
    return bool(found == head.link) or head.number <= max(0, last_head(connection).number - AUDIT_ROWS_MAX)


def newest_rows(connection: Connection, limit: int, grant: bytes | None) -> list[Row]:
    """List the newest requests and changes, of one grant or of all, newest first."""
    where = "operation != ?1 AND (?2 IS NULL OR grant_id = ?2)"
    found = connection.execute(
        f"SELECT {_COLUMNS} FROM audit WHERE {where} ORDER BY number DESC LIMIT ?3", (audit.ANSWERS, grant, limit)
    )
    return [Row(*fields) for fields in found if audit.is_row(fields)]


def answers_after(connection: Connection, number: int) -> Iterator[audit.Answer]:
    """List the answers that were recorded behind a row."""
    for (text,) in connection.execute(
        "SELECT question FROM audit WHERE number > ? AND operation = ?", (number, audit.ANSWERS)
    ):
        yield from audit.answers_from(str(text))


def verify(connection: Connection, key: bytes) -> audit.Verdict:
    """Check every row of the log, in one snapshot."""
    found = connection.execute(f"SELECT {_COLUMNS}, before, link FROM audit ORDER BY number")
    return audit.verify(key, found, AUDIT_ROWS_MAX)
