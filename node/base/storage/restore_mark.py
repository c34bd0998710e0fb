"""Restore marker: a file that shows whether a home's databases were restored from a backup since the node last ran.

The file is outside the folder of the databases. It contains the number of starts and the newest version that the node
issued, and each database contains the number of the last start as its stamp. A restored database has an older stamp;
if the whole folder was restored, the marker is missing or belongs to another state. Revocations may be missing then,
so grants are refused and no machine can join until the node has synchronised with another member or the user accepts
the state. A restore that includes the marker cannot be detected.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from mesh.base.clock import VERSION_MAX
from mesh.base.db import put_stamp, read_stamp
from mesh.base.errors import Refused, write_fault
from node.base.system.disk import replace_file

MARK_BYTES_MAX = 512
"""Bytes read from the marker file; a longer one is invalid and counts as missing."""
STARTS_MAX = (1 << 31) - 1
"""Highest number of starts, as a stamp is a signed 32-bit number; after it the count continues with one."""

ACCEPT_HINT = (
    "link to another machine of the mesh; or, to accept the restored state, run: hivemesh doctor --accept-restore"
)


@dataclass(frozen=True, slots=True)
class RestoreMark:
    """Content of the marker file.

    Attributes:
        starts: Number of times the node was started.
        node: Id of this machine; a home that joined another mesh starts with a new marker.
        newest: Newest version that was issued, or the time of the last start as a version.
        stamped: All databases have the stamp of this start.
        restored: A restore was detected, and the node has not resumed yet.
    """

    starts: int
    node: str
    newest: int
    stamped: bool
    restored: bool


def read_mark(path: Path) -> RestoreMark | None:
    """Read the marker; None if it is missing or invalid."""
    try:
        with path.open("rb") as file:
            found = json.loads(file.read(MARK_BYTES_MAX))
        mark = RestoreMark(
            int(found["starts"]),
            str(found["node"])[:64],
            int(found["newest"]),
            found["stamped"] is True,
            found["restored"] is True,
        )
    except (OSError, ValueError, KeyError, TypeError, OverflowError):
        return None
    return mark if 0 < mark.starts <= STARTS_MAX and 0 <= mark.newest <= VERSION_MAX else None


def write_mark(path: Path, mark: RestoreMark) -> None:
    """Atomically write the marker; it is on disk when this returns.

    Raises:
        OurFault: The file cannot be written; the old marker stays.
    """
    try:
        replace_file(path, json.dumps(asdict(mark)).encode(), durable=True)
    except OSError as error:
        raise write_fault(path, error) from None


def older(mark: RestoreMark | None, stamps: Mapping[str, int]) -> list[str]:
    """Find databases that were restored from a backup.

    Args:
        mark: The marker, or None.
        stamps: Stamp of each database by name; 0 for a new one, which contains nothing old.

    Returns:
        Names of the restored databases. Different stamps after a start that was interrupted while stamping do not
        count.
    """
    if mark is None:
        return [name for name, stamp in stamps.items() if stamp]
    lawful = {0, mark.starts} if mark.stamped else {0, mark.starts, mark.starts - 1}
    return [name for name, stamp in stamps.items() if stamp not in lawful]


def refuse_restored(path: Path, database: Path) -> None:
    """Refuse to use a restored database in a command, because no running node would detect the restore.

    Args:
        path: The marker file.
        database: The database, which may not exist yet.

    Raises:
        Refused: The database was restored, and the node has not resumed yet.
        Damaged, OurFault: A file cannot be read.
    """
    mark = read_mark(path)
    if (mark is not None and mark.restored) or (
        database.exists() and older(mark, {database.name: read_stamp(database)})
    ):
        raise Refused(
            f"{database.name} was restored from a backup; grants that were revoked since may be active in it",
            reason="restored",
            hint=ACCEPT_HINT,
        )


class RestoreMarkFile:
    """Restore marker of a running node.

    Args:
        path: The marker file, in an existing folder.
        node: This machine's id, as text.
        databases: All databases that cannot be rebuilt, open in this process only.

    Raises:
        OurFault: The marker or a stamp cannot be written.

    Attributes:
        mark: The marker as stored, except that ``newest`` may be newer by ten minutes.
    """

    def __init__(self, path: Path, node: str, databases: list[Path]) -> None:
        self._writing = threading.Lock()
        self._path = path
        found = read_mark(path)
        self.old = tuple(older(found, {database.name: read_stamp(database) for database in databases}))
        before = found or RestoreMark(0, node, 0, True, False)
        newest = before.newest if before.node == node else 0
        starts = before.starts % STARTS_MAX + 1
        self.mark = RestoreMark(starts, node, newest, False, before.restored or bool(self.old))
        write_mark(path, self.mark)
        for database in databases:
            put_stamp(database, starts)
        self._put(stamped=True)

    @property
    def restored(self) -> bool:
        """True if a restore was detected and the node has not resumed yet."""
        return self.mark.restored

    def note(self, newest: int) -> None:
        """Store the newest version that this machine signed.

        Raises:
            OurFault: The marker cannot be written.
        """
        if newest > self.mark.newest:
            self._put(newest=newest)

    def suspect(self) -> None:
        """Record a restore, detected because another machine has records of this machine that are missing here.

        Raises:
            OurFault: The marker cannot be written.
        """
        if not self.mark.restored:
            self._put(restored=True)

    def lift(self) -> None:
        """Record that the node resumes, because it is up to date or the user accepted the restored state.

        Raises:
            OurFault: The marker cannot be written.
        """
        if self.mark.restored:
            self._put(restored=False)

    def _put(self, **changes: object) -> None:
        with self._writing:
            self.mark = replace(self.mark, **changes)  # type: ignore[arg-type]  # named in this class only
            write_mark(self._path, self.mark)
