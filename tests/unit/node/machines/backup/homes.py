"""Homes without a running node, and their backups and restores at the lowest cost of the passphrase."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from mesh.base.clock import read_clock
from mesh.base.db import Connection, Database
from mesh.replica.join_credentials import decide_move, finish_move, founding
from node.base.home.lock import make_home
from node.base.home.paths import Home, find_home
from node.machines.backup.archive import Cost, Manifest, new_key, read_key, verify
from node.machines.backup.copies import SCHEMAS
from node.machines.backup.create import Written, write_backup
from node.machines.backup.restore import Plan, decide, prepare
from query.access.grant_store import Register

PASSPHRASE = "correct horse battery"
KEY = new_key(PASSPHRASE, Cost(1, 1))
MANIFEST = Manifest("0.2.0", 1_800_000_000_000, "laptop")


def empty(folder: Path) -> Home:
    return find_home(str(folder), {})


def founded(home: Home) -> Home:
    """Give a home the files that the first start of a node makes."""
    make_home(home)
    data_dir = Path(home.data_dir)
    decide_move(
        data_dir, founding(name="laptop", owner_name="ana", entropy=os.urandom, now=read_clock()), read_clock().wall_ms
    )
    finish_move(data_dir)
    for name, schema in SCHEMAS.items():
        Database(data_dir / name, schema, durable=False).close()
    Register(home.grants_db).close()
    home.config_file.write_text('name = "laptop"\n')
    return home


def sql(home: Home, name: str, work: Callable[[Connection], Any]) -> Any:
    with closing(Database(Path(home.data_dir, name), SCHEMAS[name], durable=False)) as database:
        return database.write_now(work)


def back_up(home: Home, file: Path, **keys: bool) -> Written:
    return write_backup(home, file, KEY, MANIFEST, **keys)


def restore(home: Home, file: Path, *, yes: bool = True, passphrase: str = PASSPHRASE) -> Plan:
    with file.open("rb") as source:
        key = read_key(source, passphrase)
        manifest, entries = verify(source, key)
        with prepare(home, source, key, manifest, entries) as plan:
            if yes:
                decide(home, [entry.name for entry in entries])
            return plan


def files_of(folder: Path) -> dict[str, bytes]:
    """Return all that counts in a home; merely reading a database leaves an empty log and shared memory."""
    found = {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    return {
        name: data for name, data in found.items() if data and not name.endswith("-shm") and not name.startswith("run/")
    }
