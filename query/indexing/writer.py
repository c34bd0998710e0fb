"""Schema of an index file, and how it is written."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from mesh.base.db import Connection
from mesh.base.readonly_db import write_whole
from query.search.index import FORMAT, TERMS_VERSION, TRAIL_MARK, IndexMeta
from query.search.question import indexed, symbol_words
from query.search.rank import prior
from query.search.spans import LineTable, Span

_SCHEMA = """
CREATE TABLE meta(name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE blob(id INTEGER PRIMARY KEY, path TEXT NOT NULL UNIQUE, sha TEXT NOT NULL);
CREATE TABLE span(
  id INTEGER PRIMARY KEY, blob INTEGER NOT NULL REFERENCES blob, kind TEXT NOT NULL, heading TEXT NOT NULL,
  trail TEXT NOT NULL, b0 INTEGER NOT NULL, b1 INTEGER NOT NULL, l0 INTEGER NOT NULL, l1 INTEGER NOT NULL,
  sha256 BLOB NOT NULL, prior REAL NOT NULL, text TEXT NOT NULL);
CREATE VIRTUAL TABLE words USING fts5(heading, trail, path, symbol, body,
  content='', detail=full, tokenize="porter unicode61 remove_diacritics 2");
"""


@dataclass(frozen=True, slots=True)
class IndexedFile:
    """One source file and the parts of it that may be quoted.

    Attributes:
        path: Path from the root of the repository.
        sha: Hex id of the file's git blob.
        data: Content of the blob.
        spans: The quotable parts, as positions in the blob.
    """

    path: str
    sha: str
    data: bytes
    spans: Sequence[Span]


def write_index(path: Path, meta: IndexMeta, files: Iterable[IndexedFile]) -> int:
    """Write a new index file and atomically replace the old one.

    Args:
        path: The index file.
        meta: Description to store in it; ``spans`` is ignored and counted here.
        files: Files in the order of their paths; iterated once, inside the transaction.

    Returns:
        The number of spans written.

    Raises:
        StorageFull, OurFault: The file could not be written; the old one stays.
    """
    return write_whole(path, _SCHEMA, lambda connection: _fill(connection, meta, files))


def _fill(connection: Connection, meta: IndexMeta, files: Iterable[IndexedFile]) -> int:
    spans = 0
    for number, file in enumerate(files, 1):
        connection.execute("INSERT INTO blob VALUES(?, ?, ?)", (number, file.path, file.sha))
        table = LineTable(file.data)
        for span in file.spans:
            spans += 1
            _insert_span(connection, spans, number, file, span, table)
    connection.execute("INSERT INTO words(words) VALUES('optimize')")
    values = {
        "format": str(FORMAT), "project": meta.project, "commit": meta.commit, "repository": meta.repository, "spans": str(spans),
        "terms": str(TERMS_VERSION),
    }  # fmt: skip
    connection.executemany("INSERT INTO meta VALUES(?, ?)", sorted(values.items()))
    return spans


def _insert_span(connection: Connection, number: int, blob: int, file: IndexedFile, span: Span, table: LineTable) -> None:
    raw = file.data[span.start : span.end]
    text = raw.decode()
    first, last = table.lines(span.start, span.end)
    connection.execute(
        "INSERT INTO span VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (number, blob, span.kind, span.heading, TRAIL_MARK.join(span.trail), span.start, span.end, first, last,
         hashlib.sha256(raw).digest(), prior(file.path, span.kind, text), text),
    )  # fmt: skip
    symbol = "" if span.kind == "section" else symbol_words(span.heading)
    connection.execute(
        "INSERT INTO words(rowid, heading, trail, path, symbol, body) VALUES(?, ?, ?, ?, ?, ?)",
        (number, indexed(span.heading), indexed(" ".join(span.trail)), indexed(file.path), indexed(symbol), indexed(text)),
    )
