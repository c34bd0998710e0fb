"""Adds the project's name to the keys in ``memory.db`` that releases up to 0.9.0 made of root commits alone."""

from dataclasses import replace

from mesh.base.db import Connection
from node.learning.memory import folders, store
from node.learning.memory.merge import join


def add_names_to_keys(connection: Connection) -> None:
    """Move all that is stored about such a repository to its new key."""
    for old in store.digests(connection).values():
        if old.key != old.roots:
            continue
        key = folders.named_key(old.roots, old.project)
        joined = join(store.notes(connection, old.key), store.notes(connection, key))
        store.put_notes(connection, replace(old, key=key), joined, joined, 0)
        connection.execute("DELETE FROM notebooks WHERE key = ?", (old.key,))
        for table in ("shown", "history", "waiting", "declined", "indexes"):
            connection.execute(f"UPDATE OR REPLACE {table} SET key = ? WHERE key = ?", (key, old.key))
