"""A development server: a process that keeps a SQLite database and a log open, and writes to both when asked."""

from __future__ import annotations

import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

_PROGRAM = """
import os, sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
log = open(sys.argv[1] + ".requests", "a", buffering=1)
database.execute(f"PRAGMA journal_mode = {sys.argv[2]}")
database.execute("PRAGMA synchronous = OFF")
database.execute("CREATE TABLE IF NOT EXISTS rows (text)")
print(flush=True)
for line in sys.stdin:
    if line == "crash\\n":
        os._exit(0)
    database.execute(line).fetchall()
    log.write(line)
    print(flush=True)
database.close()
"""


class DatabaseServer:
    """The running server; ``rows`` are those that it has added."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.rows: list[str] = []

    def execute(self, statement: str) -> None:
        """Run a statement, and wait for its end."""
        assert self.process.stdin
        assert self.process.stdout
        print(statement, file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "\n"

    def add_row(self) -> None:
        """Insert the next row."""
        self.rows.append(f"row {self.process.pid} {len(self.rows)}")
        self.execute(f"INSERT INTO rows VALUES ('{self.rows[-1]}')")

    def crash(self) -> None:
        """End it without closing the database, so that the companion files stay."""
        self.process.communicate("crash\n")


@contextmanager
def open_database_server(path: Path, journal_mode: str) -> Iterator[DatabaseServer]:
    """Run a server until the block ends."""
    words = [sys.executable, "-S", "-c", _PROGRAM, str(path), journal_mode]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        assert process.stdout.readline() == "\n"
        yield DatabaseServer(process)


def checked_rows(path: Path) -> list[str]:
    """Return the rows of a database, which must pass its integrity check."""
    with closing(sqlite3.connect(path)) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [text for (text,) in database.execute("SELECT text FROM rows ORDER BY rowid")]
