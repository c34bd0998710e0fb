"""The tables in ``tasks.db`` about the clones that send tasks. Contains only SQL."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from mesh.base.db import Connection
from mesh.base.names import NodeId
from node.base.messages.workspace import WorkspaceSpec

SHOWN_NOTES_MAX = 10_000
"""Notes that are recorded as shown; beyond that, some come once more."""
SCHEMA = """
    CREATE TABLE clone_answer (clone BLOB PRIMARY KEY, answer TEXT NOT NULL) STRICT;
    CREATE TABLE named_path (clone BLOB NOT NULL, digest BLOB NOT NULL, PRIMARY KEY (clone, digest))
        STRICT, WITHOUT ROWID;
    CREATE TABLE shown_note (digest BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;
    CREATE TABLE pending_deletion (
        node BLOB NOT NULL, source BLOB NOT NULL, project TEXT NOT NULL, PRIMARY KEY (node, source, project)
    ) STRICT, WITHOUT ROWID;
    """
BUILDS_SCHEMA = "CREATE TABLE last_builds (workspace BLOB NOT NULL UNIQUE, record TEXT NOT NULL) STRICT;"
BUILD_RECORDS_MAX = 500
"""Work trees and agents' sessions whose last builds are recorded; the record that changed least recently goes."""


class Deletion(NamedTuple):
    """A deletion of declined files that a machine has yet to confirm."""

    node: NodeId
    source: bytes
    project: str


def get_answer(connection: Connection, clone: bytes) -> str | None:
    """Read a clone's answer as JSON."""
    answer: str | None = connection.execute("SELECT answer FROM clone_answer WHERE clone = ?", (clone,)).get
    return answer


def all_answers(connection: Connection) -> dict[bytes, str]:
    """Read the answer of each clone as JSON."""
    return dict(connection.execute("SELECT clone, answer FROM clone_answer"))


def put_answer(connection: Connection, clone: bytes, answer: str) -> None:
    """Replace a clone's answer."""
    connection.execute("INSERT OR REPLACE INTO clone_answer VALUES (?, ?)", (clone, answer))


def named_paths(connection: Connection, clone: bytes) -> set[bytes]:
    """Read the digests of a clone's paths that a note has named."""
    return {digest for (digest,) in connection.execute("SELECT digest FROM named_path WHERE clone = ?", (clone,))}


def add_named_paths(connection: Connection, clone: bytes, digests: Iterable[bytes]) -> None:
    """Record that a note has named some paths."""
    connection.executemany("INSERT OR IGNORE INTO named_path VALUES (?, ?)", [(clone, digest) for digest in digests])


def has_shown_note(connection: Connection, digest: bytes) -> bool:
    """Check whether a note was shown."""
    return connection.execute("SELECT 1 FROM shown_note WHERE digest = ?", (digest,)).get is not None


def add_shown_note(connection: Connection, digest: bytes) -> None:
    """Record that a note was shown."""
    connection.execute("INSERT OR IGNORE INTO shown_note VALUES (?)", (digest,))
    connection.execute(
        "DELETE FROM shown_note WHERE digest IN (SELECT digest FROM shown_note WHERE digest != ? LIMIT -1 OFFSET ?)",
        (digest, SHOWN_NOTES_MAX),
    )


def get_last_builds(connection: Connection, workspace: WorkspaceSpec) -> str | None:
    """Read the record of the last builds for a workspace, as JSON."""
    query = "SELECT record FROM last_builds WHERE workspace = ?"
    record: str | None = connection.execute(query, (workspace.name + workspace.caller,)).get
    return record


def put_last_builds(connection: Connection, workspace: WorkspaceSpec, record: str) -> None:
    """Replace such a record, and delete those beyond the limit."""
    connection.execute("INSERT OR REPLACE INTO last_builds VALUES (?, ?)", (workspace.name + workspace.caller, record))
    connection.execute(
        "DELETE FROM last_builds WHERE rowid IN (SELECT rowid FROM last_builds ORDER BY rowid DESC LIMIT -1 OFFSET ?)",
        (BUILD_RECORDS_MAX,),
    )


def pending_deletions(connection: Connection) -> list[Deletion]:
    """Read all deletions that wait."""
    return [Deletion(*row) for row in connection.execute("SELECT node, source, project FROM pending_deletion")]


def add_deletions(connection: Connection, deletions: Iterable[Deletion]) -> None:
    """Record deletions that wait."""
    connection.executemany("INSERT OR IGNORE INTO pending_deletion VALUES (?, ?, ?)", deletions)


def remove_deletion(connection: Connection, deletion: Deletion) -> None:
    """Forget a deletion that is done."""
    connection.execute("DELETE FROM pending_deletion WHERE node = ? AND source = ? AND project = ?", deletion)
