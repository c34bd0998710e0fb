"""Adds one declaration to the table of files, and follows that database through the life of a home.

Run as a program, with an empty folder as its argument.
"""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path

from node.base.home import files

SCHEMA = ("CREATE TABLE note (text TEXT); INSERT INTO note VALUES ('first');",)
DECLARATION = """
    Part(InBackup.SAVED, "notes", (DatabaseFile("notes.db", RENEW, "your notes", schema="__main__"),)),"""


def follow(folder: Path) -> None:
    import trio

    from mesh.base.db import Database
    from node.base.home.preflight import database_faults
    from node.base.storage.databases import open_database
    from node.machines.debug import collect
    from node.machines.update.databases import restore_migrated, save_databases
    from node.machines.upkeep.databases import Upkeep
    from node.machines.upkeep.purge import purge_home
    from node.web.metrics.feature import STORES
    from tests.unit.node.machines.backup.homes import back_up, empty, founded, restore

    home = founded(empty(folder / "home"))
    path, upkeep = Path(home.data_dir, "notes.db"), Upkeep(home, [])

    def run(statement: str) -> object:
        with closing(open_database(home, "notes.db")) as database:
            return database.write_now(lambda connection: connection.execute(statement).get)

    run("UPDATE note SET text = 'saved'")
    back_up(home, folder / "backup")
    run("UPDATE note SET text = 'later'")
    restore(home, folder / "backup")
    assert run("SELECT text FROM note") == "saved"

    save_databases(home)
    Database(path, (*SCHEMA, "DROP TABLE note")).close()
    assert restore_migrated(home) == ["notes.db"]

    assert "notes" in STORES
    assert "notes.db" in collect._FILES
    assert collect._file(home, "notes.db")["schema"] == 1

    path.write_bytes(bytes(100) + path.read_bytes()[100:])
    trio.run(lambda: upkeep.look(check=True))
    assert upkeep.warnings()[0].startswith(f"{path} is damaged")
    assert list(database_faults(home)) == [path]
    assert run("SELECT text FROM note") == "first"
    assert upkeep.warnings()[0].startswith("notes.db was damaged. Lost: your notes.")

    assert purge_home(home) == []
    assert not path.exists()


if __name__ == "__main__":
    exec(Path(files.__file__).read_text().replace("\nPARTS = (", f"\nPARTS = ({DECLARATION}"), vars(files))
    follow(Path(sys.argv[1]))
