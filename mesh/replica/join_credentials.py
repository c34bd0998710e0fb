"""Join credentials: the keys and records that make a home a member of a mesh, and their atomic installation.

Founding a mesh and moving to another one are installed alike. Keys and database are completed in ``moving/``, which is
then renamed to ``moved/``. After that rename, every start of the node finishes the installation. A crash at any point
leaves either the old state or the new one.
"""

from __future__ import annotations

import errno
import os
import shutil
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from mesh.base.clock import Now, next_version
from mesh.base.codec import encode
from mesh.base.crypto import KEY_BYTES, Entropy, SigningKey
from mesh.base.db import Connection, Database, sync
from mesh.base.errors import OurFault, Refused, write_fault
from mesh.base.names import NodeId, node_id
from mesh.records.certificates import EpochBody, found, mesh_id
from mesh.records.kinds import CERTIFICATE, EPOCH
from mesh.records.network_keys import network_key_commitment
from mesh.records.record import Record, make
from mesh.replica import former_meshes, store
from mesh.replica.former_meshes import FormerMesh
from mesh.replica.keystore import DATABASE, FLEET, GATE, GENESIS_FACT, HELD, KEYS, write_key


@dataclass(frozen=True, slots=True)
class JoinCredentials:
    """Everything a home needs to be a member; :func:`decide_move` stores it in one step.

    Attributes:
        keys: Keys by file stem (``node``, ``owner``, ``root``).
        gates: Network keys, newest first.
        fleet_key: The owner's group key.
        addresses: Addresses where machines have proved their keys; when joining, the issuer's.
        former: Meshes that this machine has left. Its leaving of the mesh it joins, if it was a member before, becomes
            a record there.
    """

    keys: dict[str, SigningKey]
    genesis: bytes
    records: tuple[Record, ...]
    gates: tuple[bytes, ...]
    fleet_key: bytes
    addresses: tuple[tuple[NodeId, str], ...] = ()
    former: tuple[FormerMesh, ...] = ()


def is_fresh(data_dir: Path) -> bool:
    """Return whether a home has no keys, no mesh and no unfinished installation."""
    keys = data_dir / KEYS
    if (data_dir / DATABASE).exists() or (data_dir / "moved").exists():
        return False
    return not (keys.is_dir() and any(keys.iterdir()))


def founding(*, name: str, owner_name: str, entropy: Entropy, now: Now) -> JoinCredentials:
    """Make the keys and records of a new mesh with one machine.

    Args:
        name: Display name of this machine.
        owner_name: Display name of its owner.
        entropy: Source of randomness.
        now: The clock.
    """
    root, owner, node = (SigningKey(entropy(KEY_BYTES)) for _ in range(3))
    genesis, certificate = found(
        root=root, owner=owner, node=node, name=name, owner_name=owner_name, now_s=now.wall_s, nonce=entropy(24)
    )
    mesh, gate = mesh_id(genesis), entropy(KEY_BYTES)
    commitment = network_key_commitment(gate)
    version = next_version(now.wall_ms, 0)
    records = (
        make(root, mesh, CERTIFICATE, node_id(node.public), version, certificate),
        make(root, mesh, EPOCH, commitment[:16], version + 1, encode(EpochBody(commitment))),
    )
    keys = {"root": root, "owner": owner, "node": node}
    return JoinCredentials(keys, genesis, records, (gate,), entropy(KEY_BYTES))


def decide_move(data_dir: Path, credentials: JoinCredentials, now_ms: int) -> None:
    """Store a new identity durably, to be installed by :func:`finish_move` at the next start.

    The current databases are not touched, so they may be open.

    Args:
        data_dir: The home's data directory.
        credentials: The new identity.
        now_ms: Wall clock.

    Raises:
        Refused: An earlier installation is not finished yet.
        OurFault: The disk cannot be written; nothing was changed.
    """
    moving, moved = data_dir / "moving", data_dir / "moved"
    if moved.exists():
        raise Refused(
            "this machine is already moving to another mesh",
            reason="moving",
            hint="restart the node: hivemesh down, then hivemesh up -d",
        )
    try:
        if moving.exists():
            shutil.rmtree(moving)
        moving.mkdir(mode=0o700)
        (moving / KEYS).mkdir(mode=0o700)
        for stem, key in credentials.keys.items():
            write_key(moving / KEYS / f"{stem}.key", key)
        with closing(Database(moving / DATABASE, store.SCHEMA)) as database:
            database.write_now(_fill, credentials, now_ms)
        if (moving / f"{DATABASE}-wal").exists():
            # Closing writes the journal into the file. On a full disk that fails, and the file alone is incomplete.
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        sync(moving)
        moving.rename(moved)
        sync(data_dir)
    except OSError as error:
        raise write_fault(data_dir, error, hint="check the folder's rights and the disk") from error


def _fill(connection: Connection, credentials: JoinCredentials, now_ms: int) -> None:
    again = [former.record for former in credentials.former if former.mesh == mesh_id(credentials.genesis)]
    store.put_records(connection, (*credentials.records, *again), now_ms)
    former_meshes.put(connection, credentials.former)
    for epoch, gate in enumerate(reversed(credentials.gates)):
        store.put_secret(connection, GATE, epoch, gate)
    store.put_secret(connection, FLEET, 0, credentials.fleet_key)
    for node, address in credentials.addresses:
        store.note_address(connection, node, address, now_ms)
    store.put_fact(connection, GENESIS_FACT, credentials.genesis)
    for stem in HELD:
        if stem in credentials.keys:
            store.put_fact(connection, f"{stem} key", credentials.keys[stem].public)


def finish_move(data_dir: Path) -> None:
    """Install the identity stored by :func:`decide_move`, if there is one. Every step can be repeated after a crash.

    Raises:
        OurFault: The disk cannot be written.
    """
    moved, keys, database = data_dir / "moved", data_dir / KEYS, data_dir / DATABASE
    if not moved.exists():
        return
    try:
        if (moved / KEYS).exists():
            shutil.rmtree(keys, ignore_errors=True)
            (moved / KEYS).rename(keys)
        if (moved / DATABASE).exists():
            for old in (database, Path(f"{database}-wal"), Path(f"{database}-shm")):
                old.unlink(missing_ok=True)
            (moved / DATABASE).rename(database)
        sync(data_dir)
        shutil.rmtree(moved)
    except OSError as error:
        raise OurFault(
            f"{moved} cannot be moved into place: {error.strerror}", hint="check the folder's rights and the disk"
        ) from error
