"""A home in one temporary folder, which a restore can read and change without touching the real one."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.crypto import KEY_BYTES, SigningKey
from mesh.base.db import Connection, Database
from mesh.base.errors import Damaged
from mesh.base.names import node_id
from mesh.records.certificates import Certified, Genesis, mesh_id
from mesh.records.kinds import Category
from mesh.records.members import Members
from mesh.replica import store
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import GENESIS_FACT, Identity, read_identity
from mesh.replica.replica import Replica
from node.base.home.files import DATABASES
from node.base.storage.databases import schema_of
from node.machines.backup.contents import SAVED_NAMES

SCHEMAS = {name: schema_of(name) for name in DATABASES if name in SAVED_NAMES}


@contextmanager
def opened(folder: Path, name: str) -> Iterator[Database]:
    """Open a database of a copy, which checks and migrates it; raises as :class:`Database` does."""
    with closing(Database(folder / name, SCHEMAS[name], durable=False)) as database:
        yield database


@dataclass(frozen=True, slots=True)
class Standing:
    """A machine's place in its mesh, as its ``mesh.db`` states it."""

    members: Members
    me: Certified


def standing_of(connection: Connection) -> Standing:
    """Read the members and this machine's certificate, without any private key.

    Raises:
        Damaged: The database describes no member of a mesh.
    """
    genesis, public = (store.fact(connection, name) or b"" for name in (GENESIS_FACT, "node key"))
    try:
        members = Members(
            decode_untrusted(Genesis, genesis, bytes_max=200),
            mesh_id(genesis),
            store.category_records(connection, Category.CONTROL),
        )
        if len(public) == KEY_BYTES and node_id(public) in members.certificates:
            return Standing(members, members.certificates[node_id(public)])
    except Malformed:
        pass
    raise Damaged("mesh.db contains no mesh that this machine is a member of", path="mesh.db")


def public_key_in(path: Path) -> bytes | None:
    """Return the public part of a key file; None if it is missing or damaged."""
    seed = path.read_bytes() if path.is_file() and os.path.getsize(path) == KEY_BYTES else b""
    return SigningKey(seed).public if seed else None


@contextmanager
def open_mesh(folder: Path) -> Iterator[tuple[Identity, Replica, GroupKeys]]:
    """Open the mesh of a copy as a starting node would.

    Raises:
        Damaged: A node could not start with it.
    """
    with opened(folder, "mesh.db") as database:
        identity = read_identity(folder, database)
        replica: Replica = Replica(
            database, identity, read_clock, tuple, lambda: replica.members_now.certificates[identity.node_id].name
        )
        yield identity, replica, GroupKeys(database, replica, read_clock, os.urandom)
