"""Search tables of an index file: their schema, and the rows that make a span findable."""

from __future__ import annotations

from typing import NamedTuple

from mesh.base.db import Connection
from query.search.question import indexed, symbol_words
from query.search.rank import prior

TERMS_VERSION = 2
"""Version of the rows in the search tables. An index of another version still answers, but cannot be updated in place."""
SCHEMA = """
CREATE VIRTUAL TABLE words USING fts5(heading, trail, path, symbol, body,
  content='', detail=full, tokenize="porter unicode61 remove_diacritics 2");
INSERT INTO words(words, rank) VALUES('secure-delete', 1);
"""


class SpanText(NamedTuple):
    """A span as the search tables receive it; ``start`` is the position of its first byte in the file."""

    path: str
    kind: str
    heading: str
    trail: tuple[str, ...]
    start: int
    text: str


def add_span(connection: Connection, row: int, span: SpanText) -> float:
    """Make a span findable under its row id in the table ``span``, and return the value of its column ``prior``."""
    connection.execute("INSERT INTO words(rowid, heading, trail, path, symbol, body) VALUES(?, ?, ?, ?, ?, ?)", (row, *_columns(span)))
    return prior(span.path, span.kind, span.text)


def remove_span(connection: Connection, row: int, span: SpanText) -> None:
    """Erase a span from the search tables; the arguments must equal those of :func:`add_span`."""
    statement = "INSERT INTO words(words, rowid, heading, trail, path, symbol, body) VALUES('delete', ?, ?, ?, ?, ?, ?)"
    connection.execute(statement, (row, *_columns(span)))


def finish(connection: Connection, *, is_new: bool) -> None:
    """Complete the search tables after the last change; ``is_new`` is false for an update of an existing index."""
    if is_new:
        connection.execute("INSERT INTO words(words) VALUES('optimize')")


def _columns(span: SpanText) -> list[str]:
    symbol = "" if span.kind == "section" else symbol_words(span.heading)
    return [indexed(text) for text in (span.heading, " ".join(span.trail), span.path, symbol, span.text)]
