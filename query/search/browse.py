"""Browsing of an index without a question: its documents, their headings and their spans.

A path is only a key of the index, never a name in the file system.
"""

from __future__ import annotations

import unicodedata
from typing import Any

from mesh.base.db import Connection
from mesh.base.errors import Refused
from query.search.quotes import Quote, full_heading, read_quotes, span_id


class NotIndexed(Refused):
    """The index has no document with this path, or no span with this id."""


def list_documents(connection: Connection, offset: int, count: int) -> list[dict[str, Any]]:
    """List documents as topics, each with its first heading: prose before code, upper folders first, README first."""
    statement = """
        SELECT path, sha, sha256, kind, trail, heading, b0, l0, spans
        FROM (SELECT id, min(b0), count(*) AS spans FROM span GROUP BY blob) AS first
        JOIN span ON span.id = first.id JOIN blob ON blob.id = span.blob
        ORDER BY kind != 'section', length(path) - length(replace(path, '/', '')), path NOT LIKE 'readme%', path LIMIT ? OFFSET ?"""  # noqa: E501
    return [_topic(*row) for row in connection.execute(statement, (count, offset))]


def list_headings(connection: Connection, path: str, offset: int, count: int) -> list[dict[str, Any]]:
    """List the headings or symbols of one document as topics, in its order.

    Raises:
        NotIndexed: There is no such document.
    """
    statement = """
        SELECT path, sha, sha256, kind, trail, heading, min(b0) AS start, l0, count(*) FROM span JOIN blob ON blob.id = span.blob
        WHERE span.blob = ? GROUP BY trail, heading ORDER BY start LIMIT ? OFFSET ?"""  # noqa: E501
    return [_topic(*row) for row in connection.execute(statement, (_find_document(connection, path), count, offset))]


def read_document(connection: Connection, path: str, offset: int, count: int) -> list[Quote]:
    """Read spans of one document, in its order.

    Raises:
        NotIndexed: There is no such document.
    """
    statement = "SELECT id, 0.0 FROM span WHERE blob = ? ORDER BY b0 LIMIT ? OFFSET ?"
    return read_quotes(
        connection, list(connection.execute(statement, (_find_document(connection, path), count, offset)))
    )


def count_documents(connection: Connection) -> int:
    """Count the files that have a span."""
    return int(connection.execute("SELECT count(DISTINCT blob) FROM span").get)


def _find_document(connection: Connection, path: str) -> int:
    """Find a file by its path, with composed or decomposed letters. One without spans must look like a missing one."""
    statement = """
        SELECT id FROM blob WHERE path IN (?1, ?2, ?3) AND EXISTS(SELECT 1 FROM span WHERE span.blob = blob.id)
        ORDER BY path != ?1 LIMIT 1"""
    found = connection.execute(
        statement, (path, unicodedata.normalize("NFC", path), unicodedata.normalize("NFD", path))
    ).get
    if found is None:
        raise NotIndexed("the index has no document with this path", reason="not_indexed")
    return int(found)


def _topic(
    path: str, blob: str, digest: bytes, kind: str, trail: str, heading: str, start: int, line: int, spans: int
) -> dict[str, Any]:
    first = span_id(path, blob, start, digest.hex())
    return {"id": first, "heading": full_heading(kind, trail, heading), "path": path, "line": line, "spans": spans}
