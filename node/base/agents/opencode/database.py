"""Reads sessions from opencode's database, read-only and while opencode writes it.

A session counts as a transcript with the path ``DATABASE/ID``. Only the tables of sessions, messages and parts are
queried; others hold the user's credentials. Columns are read as bytes, since they need not be UTF-8. All functions
block.

Version 2 copies the sessions of version 1 to tables of its own, with the same ids, and version 1 can go on using the
old tables. So each session is read from the tables in which it was updated last.
"""

from __future__ import annotations

import heapq
import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from mesh.base.db import Connection
from mesh.base.errors import MeshError
from mesh.base.readonly_db import WholeFile
from node.base.agents.opencode import transcript as opencode
from node.base.agents.parts.sessions import Cursor, Listed, MessagesRead
from node.base.agents.transcript import LINE_BYTES_MAX, BadLine, Row, instant_ms
from node.base.system.files import database_stamp

READ_MS_MAX = 20_000
"""Milliseconds that one reading of opencode's database may take; then it is left out until it changes."""
PARTS_MAX = 256
"""Parts of one of opencode's messages that are read; further ones are ignored."""
MESSAGES_MAX = 2_000
"""Messages of one of opencode's sessions that are read in one pass; the rest is read in the next."""
PAGE_BYTES = 1 << 20
"""Bytes of messages after which the reading of a whole session lets go of the database."""
LINEAGE_MAX = 64
"""Parents of one of opencode's sessions that are followed; the last one counts as the session."""

T = TypeVar("T")

_ID = re.compile(rb"[\w-]{1,64}\Z")
_DATA = f"iif(octet_length(data) <= {LINE_BYTES_MAX}, CAST(data AS BLOB), x'')"
_MESSAGES = (
    "SELECT time_created, CAST(id AS BLOB) FROM {0.messages} WHERE session_id=? "
    "AND typeof(time_created)='integer' AND length(id) <= 200"
)
_AFTER = " AND (time_created, id) > (?, CAST(? AS TEXT)) ORDER BY time_created, id LIMIT ?"
_SESSIONS = """
    SELECT CAST(s.id AS BLOB), s.parent_id IS NOT NULL, s.updated, (
        SELECT total(m.time_updated + octet_length(m.data)
            + (SELECT total(time_updated + octet_length(data)) FROM {0.parts} WHERE message_id=m.id))
        FROM (SELECT * FROM {0.messages} WHERE session_id=s.id ORDER BY time_created DESC, id DESC LIMIT 8) m)
    FROM (SELECT id, parent_id, CAST(time_updated AS INTEGER) AS updated FROM {0.sessions} ORDER BY time_updated DESC LIMIT ?) s
"""  # noqa: E501


class _Tables(NamedTuple):
    """The tables of one version, and SQL for the order of parts, the type of a message and a sub-agent's role."""

    sessions: str
    messages: str
    parts: str
    order: str
    kind: str
    role: str


_VERSIONS = (
    _Tables("session_v2", "session_message", "session_part", "ordinal", "type", "agent"),
    _Tables("session", "message", "part", "id", "''", "''"),
)


def _versions(connection: Connection) -> list[_Tables]:
    found = [tables for tables in _VERSIONS if connection.table_exists("main", tables.sessions)]
    return found or [_VERSIONS[0]]  # Its queries fail with the name of the missing table.


def _tables_of(connection: Connection, session: str) -> _Tables:
    def updated_ms(tables: _Tables) -> int:
        query = f"SELECT CAST(time_updated AS INTEGER) FROM {tables.sessions} WHERE id=? LIMIT 1"
        return connection.execute(query, (session,)).get or 0

    return max(_versions(connection), key=updated_ms)


def _query(database: str, work: Callable[[Connection], T]) -> T:
    def bounded(connection: Connection) -> T:
        # A view could compute values of any size, and a sandbox may have written the file.
        if connection.execute(
            "SELECT 1 FROM sqlite_schema WHERE type LIKE 'view' "
            "AND (name LIKE 'session%' OR name LIKE 'message' OR name LIKE 'part')"
        ).get:
            raise BadLine("its sessions are not in tables")
        return work(connection)

    if not database_stamp(database):
        raise BadLine("it is not a regular file")
    try:
        with closing(WholeFile(Path(database), changing=True)) as file:
            return file.read(bounded, time_ms_max=READ_MS_MAX)
    except MeshError as error:
        raise BadLine(error.message) from None
    except UnicodeError:
        raise BadLine(f"{database} is damaged") from None


def list_sessions(database: str, limit: int) -> list[Listed]:
    """List the most recently updated sessions.

    Raises:
        BadLine: The database is locked, damaged or has other tables.
    """

    def work(connection: Connection) -> list[Any]:
        return [row for one in _versions(connection) for row in connection.execute(_SESSIONS.format(one), (limit,))]

    found: dict[bytes, Listed] = {}
    for session, helper, updated, checksum in _query(database, work):
        updated_ms = min(instant_ms(updated, 1) or 0, 1 << 43)
        if _ID.match(session or b"") and (session not in found or updated_ms > found[session].updated_ms):
            found[session] = Listed(session.decode(), bool(helper), updated_ms, hash(checksum or 0))
    return heapq.nlargest(limit, found.values(), key=lambda one: one.updated_ms)


def read_after(path: str, cursor: Cursor, budget_bytes: int, take: Callable[[Row], None]) -> MessagesRead | None:
    """Pass on the events of a session after a cursor; None if the session does not exist.

    The reading ends with the first message that may still change, so only that one's events are ever repeated.

    Raises:
        BadLine: The database is locked, damaged or has other tables.
    """
    database, session = os.path.split(path)

    def work(connection: Connection) -> MessagesRead | None:
        tables = _tables_of(connection, session)
        head = _session_rows(connection, tables, session)
        if not head:
            return None
        for row in head:
            take(row)
        keys: list[Any] = connection.execute(
            _MESSAGES.format(tables) + _AFTER, (session, *cursor, MESSAGES_MAX + 1)
        ).fetchall()
        read = MessagesRead(cursor)
        for at, key in enumerate(keys):
            if at == MESSAGES_MAX or read.bytes_read >= budget_bytes:
                read.more = True
                break
            message = _message(connection, tables, key, read, copied=key[0] < (head[0].at_ms or 0))
            for row in message.rows:
                take(row)
            if not _is_settled(connection, tables, message, keys[at + 1 :]):
                break
            read.cursor, read.bad = key, read.bad + message.bad
        return read

    return _query(database, work)


def _is_settled(connection: Connection, tables: _Tables, message: opencode.Message, later: list[Cursor]) -> bool:
    """Return whether a message is final. Prompts may queue up behind an incomplete reply; another reply means it was
    abandoned.
    """
    if message.complete or not message.reply:
        return message.complete or bool(later)
    return any(_message(connection, tables, key, MessagesRead(key)).reply for key in later)


def last_rows(path: str, bytes_max: int) -> list[Row]:
    """Read the events of a session's last messages, oldest first; empty if they cannot be read."""
    database, session = os.path.split(path)

    def work(connection: Connection) -> list[Row]:
        tables = _tables_of(connection, session)
        keys: list[Any] = connection.execute(
            _MESSAGES.format(tables) + " ORDER BY time_created DESC, id DESC LIMIT ?", (session, MESSAGES_MAX)
        ).fetchall()
        read = MessagesRead((0, b""))
        messages = [_message(connection, tables, key, read) for key in keys if read.bytes_read < bytes_max]
        return [row for message in reversed(messages) for row in message.rows]

    try:
        return _query(database, work)
    except BadLine:
        return []


def each_row(path: str) -> Iterator[Row]:
    """Yield the events of a whole session, oldest first.

    Raises:
        BadLine: The database is locked, damaged or has other tables.
    """
    database, session = os.path.split(path)
    cursor: Cursor = (-1, b"")

    def page(connection: Connection) -> list[tuple[Cursor, opencode.Message]]:
        tables = _tables_of(connection, session)
        keys: list[Any] = connection.execute(
            _MESSAGES.format(tables) + _AFTER, (session, *cursor, MESSAGES_MAX)
        ).fetchall()
        read = MessagesRead(cursor)
        return [(key, _message(connection, tables, key, read)) for key in keys if read.bytes_read < PAGE_BYTES]

    # An id that is no text compares above its own text, so that a page may not advance.
    while (messages := _query(database, page)) and messages[-1][0] != cursor:
        cursor = messages[-1][0]
        yield from (row for _, message in messages for row in message.rows)


def _session_rows(connection: Connection, tables: _Tables, session: str) -> list[Row]:
    texts = ", ".join(
        f"CAST(substr(coalesce({name}, ''), 1, 4096) AS BLOB)"
        for name in ("directory", "title", "permission", tables.role)
    )
    row = connection.execute(
        f"SELECT {texts}, CAST(time_created AS INTEGER) FROM {tables.sessions} WHERE id=? LIMIT 1", (session,)
    ).get
    if row is None:
        return []
    lineage = [session]
    while len(lineage) <= LINEAGE_MAX:
        parent = connection.execute(
            f"SELECT CAST(parent_id AS BLOB) FROM {tables.sessions} WHERE id=? LIMIT 1", (lineage[-1],)
        ).get
        if not _ID.match(parent or b"") or parent.decode() in lineage:
            break
        lineage.append(parent.decode())
    folder, title, permission, role = ((text or b"").decode(errors="replace") for text in row[:4])
    return opencode.session_rows(lineage, folder, title, permission, role, row[4])


def _message(
    connection: Connection, tables: _Tables, key: Cursor, read: MessagesRead, *, copied: bool = False
) -> opencode.Message:
    """Read a message, then its parts: if it is complete, so are they."""

    def records(table: str, column: str, order: str) -> Iterator[bytes]:
        for (data,) in connection.execute(
            f"SELECT {_DATA} FROM {table} WHERE {column}=CAST(? AS TEXT) ORDER BY {order} LIMIT ?", (key[1], PARTS_MAX)
        ):
            read.bytes_read += len(data)
            yield data

    read.messages += 1
    data = b"".join(records(tables.messages, "id", "id"))
    query = f"SELECT CAST(substr({tables.kind}, 1, 32) AS BLOB) FROM {tables.messages} WHERE id=CAST(? AS TEXT) LIMIT 1"
    kind = (connection.execute(query, (key[1],)).get or b"").decode(errors="replace")
    return opencode.parse_message_untrusted(
        key[1].decode(errors="replace"),
        data,
        records(tables.parts, "message_id", tables.order),
        copied=copied,
        kind=kind,
    )
