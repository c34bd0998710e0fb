"""Writes parts of a clone's answer for which a test would else need a whole dialogue."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path

from tests.process.nodes import Node


def store_answer(node: Node, top: Path, **fields: object) -> None:
    """Replace some fields of the answer of the clone at ``top``."""
    mark = top / f"mark-{top.name}"
    mark.touch()
    node.run("task", "files", "--keep", mark.name, cwd=top)  # By this, its row can be found.
    mark.unlink()
    with closing(sqlite3.connect(node.home / "tasks.db", timeout=30)) as database, database:
        [row] = [row for (row,) in database.execute("SELECT id FROM agreed_setup") if f'"{mark.name}"'.encode() in row]
        start = len(b"clone answer ") + 32
        answer = json.loads(row[start:]) | fields
        answer["kept"].remove(mark.name)
        database.execute(
            "UPDATE agreed_setup SET id = ? WHERE id = ?", (row[:start] + json.dumps(answer).encode(), row)
        )
