"""The tables of ``memory.db``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from mesh.base.codec import decode_untrusted, encode
from mesh.base.db import Connection
from node.base.messages.memory import ENCODED_BYTES_MAX, REMOVALS_MAX, Entry, NotedRepository
from node.learning.memory.index import hash_of
from node.learning.memory.merge import INDEX, Layout, Notes, digest_of, join, pack, text_of, unpack_untrusted

HISTORY_BYTES_MAX = 8 << 20
"""Bytes of a repository's deleted and replaced notes; beyond them the oldest go, replaced ones first."""
INDEXES_MAX = 20_000
"""Hashes of indexes that folders have shown; the return of an older one is not recognised by its text."""

SCHEMA = (
    """
    CREATE TABLE notebooks (
        key TEXT PRIMARY KEY, roots TEXT NOT NULL, project TEXT NOT NULL, digest BLOB NOT NULL, data BLOB NOT NULL
    ) STRICT;
    CREATE TABLE clones (top BLOB PRIMARY KEY) STRICT;
    CREATE TABLE shown (folder BLOB NOT NULL, key TEXT NOT NULL, file TEXT NOT NULL, entry BLOB NOT NULL) STRICT;
    CREATE INDEX shown_by_folder ON shown (folder);
    CREATE TABLE history (
        id INTEGER PRIMARY KEY, key TEXT NOT NULL, at_ms INTEGER NOT NULL, deleted INTEGER NOT NULL, entry BLOB NOT NULL
    ) STRICT;
    CREATE INDEX history_by_key ON history (key);
    CREATE TABLE waiting (
        key TEXT NOT NULL, source TEXT NOT NULL, label TEXT NOT NULL, data BLOB NOT NULL, PRIMARY KEY (key, source)
    ) STRICT;
    CREATE TABLE declined (id INTEGER PRIMARY KEY, key TEXT NOT NULL, part BLOB NOT NULL) STRICT;
    """,
    # Version 0.3.0 kept only the difference of waiting notes, which is not enough to merge their texts.
    "ALTER TABLE waiting ADD COLUMN is_whole INTEGER NOT NULL DEFAULT 0;",
    "CREATE TABLE indexes (id INTEGER PRIMARY KEY, key TEXT NOT NULL, hash BLOB NOT NULL, UNIQUE (key, hash)) STRICT;",
)


def _entry(data: bytes) -> Entry:
    return decode_untrusted(Entry, data, bytes_max=ENCODED_BYTES_MAX)


def digests(connection: Connection) -> dict[bytes, NotedRepository]:
    """Return the repositories that have notes, by the digest of these."""
    rows = connection.execute("SELECT digest, key, roots, project FROM notebooks")
    return {row[0]: NotedRepository(*row[1:]) for row in rows}


def packed(connection: Connection, key: str) -> bytes:
    """Return a repository's encoded notes; empty if it has none."""
    return b"".join(data for (data,) in connection.execute("SELECT data FROM notebooks WHERE key = ?", (key,)))


def notes(connection: Connection, key: str) -> Notes:
    """Return a repository's notes."""
    return unpack_untrusted(data)[1] if (data := packed(connection, key)) else Notes()


def put_notes(connection: Connection, repository: NotedRepository, before: Notes, after: Notes, now_ms: int) -> None:
    """Store a repository's notes, and keep the entries that they lose."""
    key = repository.key
    connection.execute(
        "INSERT OR REPLACE INTO notebooks VALUES (?, ?, ?, ?, ?)",
        (key, repository.roots, repository.project, digest_of(key, after), pack(repository, after)),
    )
    put_history(connection, key, before, after, now_ms)


def put_history(connection: Connection, key: str, before: Notes, after: Notes, now_ms: int) -> None:
    """Keep the entries that only the first of two sets of notes has."""
    names = {one.name for one in after.entries.values()}
    lost = sorted((one for id_, one in before.entries.items() if id_ not in after.entries), key=lambda one: one.at_ms)
    connection.executemany(
        "INSERT INTO history VALUES (NULL, ?, ?, ?, ?)",
        [(key, now_ms, one.name not in names, encode(one)) for one in lost],
    )
    connection.execute(
        """DELETE FROM history WHERE id IN (SELECT id FROM (
            SELECT id, sum(length(entry)) OVER (ORDER BY deleted DESC, id DESC) AS size FROM history WHERE key = ?
        ) WHERE size > ?)""",
        (key, HISTORY_BYTES_MAX),
    )


def history(connection: Connection, key: str) -> list[tuple[int, Entry]]:
    """List a repository's removed entries with the time of their removal here, the latest last."""
    rows = connection.execute("SELECT at_ms, entry FROM history WHERE key = ? ORDER BY id", (key,))
    return [(at_ms, _entry(data)) for at_ms, data in rows]


def clones(connection: Connection) -> list[str]:
    """List the known work trees, the oldest first."""
    return [os.fsdecode(top) for (top,) in connection.execute("SELECT top FROM clones ORDER BY rowid")]


def put_clones(connection: Connection, tops: Iterable[str]) -> None:
    """Replace the known work trees."""
    connection.execute("DELETE FROM clones")
    connection.executemany("INSERT INTO clones VALUES (?)", [(os.fsencode(top),) for top in tops])


def shown(connection: Connection, folder: Path, key: str) -> Layout:
    """Return what a folder last showed of a repository."""
    layout: Layout = {}
    query = "SELECT file, entry FROM shown WHERE folder = ? AND key = ? ORDER BY rowid"
    for file, data in connection.execute(query, (bytes(folder), key)):
        layout[file] = (*layout.get(file, ()), _entry(data))
    return layout


def shown_key(connection: Connection, folder: Path) -> str | None:
    """Return the key of the repository whose notes a folder last showed."""
    key: str | None = connection.execute("SELECT key FROM shown WHERE folder = ? LIMIT 1", (bytes(folder),)).get
    return key


def put_shown(connection: Connection, folder: Path, key: str, layout: Layout) -> None:
    """Store what a folder shows."""
    connection.execute("DELETE FROM shown WHERE folder = ?", (bytes(folder),))
    rows = [(bytes(folder), key, file, encode(one)) for file, entries in layout.items() for one in entries]
    connection.executemany("INSERT INTO shown VALUES (?, ?, ?, ?)", rows)
    if text := text_of(layout, INDEX):
        connection.execute("INSERT OR IGNORE INTO indexes VALUES (NULL, ?, ?)", (key, hash_of(text.rstrip().encode())))
        connection.execute("DELETE FROM indexes WHERE id <= (SELECT max(id) FROM indexes) - ?", (INDEXES_MAX,))


def indexes(connection: Connection, key: str) -> set[bytes]:
    """Return the hashes of the indexes that a repository's folders have shown, without space at their ends."""
    return {one for (one,) in connection.execute("SELECT hash FROM indexes WHERE key = ?", (key,))}


def waiting(connection: Connection) -> list[tuple[str, str, str]]:
    """List the changes that wait for a yes: the repository's key, the source, and the source in words."""
    return list(connection.execute("SELECT key, source, label FROM waiting ORDER BY rowid"))


def waiting_change(connection: Connection, key: str, source: str) -> tuple[NotedRepository, Notes]:
    """Return the notes of a source that :func:`waiting` lists."""
    query = "SELECT data, is_whole FROM waiting WHERE key = ? AND source = ?"
    ((data, is_whole),) = connection.execute(query, (key, source))
    repository, theirs = unpack_untrusted(data)
    return repository, theirs if is_whole else join(notes(connection, key), theirs)


def put_waiting(connection: Connection, repository: NotedRepository, source: str, label: str, change: Notes) -> None:
    """Replace the waiting notes of a source; empty ones are not kept."""
    connection.execute("DELETE FROM waiting WHERE key = ? AND source = ?", (repository.key, source))
    if change:
        row = repository.key, source, label, pack(repository, change)
        connection.execute("INSERT INTO waiting VALUES (?, ?, ?, ?, 1)", row)


def declined(connection: Connection, key: str) -> set[bytes]:
    """Return the parts of changes that a person has declined."""
    return {part for (part,) in connection.execute("SELECT part FROM declined WHERE key = ?", (key,))}


def decline(connection: Connection, key: str, parts: Iterable[bytes]) -> None:
    """Remember declined parts; very old ones are forgotten, and may be asked again."""
    connection.executemany("INSERT INTO declined VALUES (NULL, ?, ?)", [(key, part) for part in parts])
    connection.execute("DELETE FROM declined WHERE id <= (SELECT max(id) FROM declined) - ?", (REMOVALS_MAX,))
