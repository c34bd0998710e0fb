"""Key files of this home. They are created only in a completely new home, and never replaced silently.

``identity/{node,owner,root}.key`` contain 32 secret bytes each, with mode 0600 from the moment they exist. If a key is
missing, too short, unreadable or from another home while data exists, the node does not start and names the file: with
a new key, every peer would treat this machine as unknown.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.crypto import KEY_BYTES, Entropy, SigningKey
from mesh.base.db import Database, sync
from mesh.base.disk import sync_to_disk
from mesh.base.errors import Damaged, OurFault, write_fault
from mesh.base.names import MeshId, NodeId, node_id
from mesh.records.certificates import Genesis, mesh_id
from mesh.records.kinds import Category
from mesh.records.members import Members
from mesh.replica import store

GENESIS_FACT = "genesis"
GATE = "gate"
FLEET = "fleet"
DATABASE = "mesh.db"
KEYS = "identity"
NEXT = "next"
"""File stem of the new key during a key rotation, until it replaces the node's key."""
HELD = ("node", "owner", "root")
"""Keys whose public part is stored in the home's database, so that a missing or wrong file is noticed."""


@dataclass(slots=True)
class Identity:
    """This machine's keys, and the mesh it belongs to.

    Attributes:
        owner: The owner's key, on the machines that have it; None elsewhere. A promotion sets it while the node runs.
    """

    node: SigningKey
    owner: SigningKey | None
    genesis: bytes
    mesh: MeshId

    @property
    def node_id(self) -> NodeId:
        """This machine's id."""
        return node_id(self.node.public)


def write_key(path: Path, key: SigningKey) -> None:
    """Write a new key file with mode 0600 from its creation, synced to disk together with its directory.

    Raises:
        OurFault: The file exists already, or the disk cannot be written.
    """
    try:
        descriptor = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(key.seed)
            file.flush()
            sync_to_disk(file.fileno())
        sync(path.parent)
    except OSError as error:
        raise write_fault(path, error, hint="check the folder's rights and the disk") from error


def read_key(path: Path) -> SigningKey:
    """Read a key file.

    Returns:
        The key. If the file's mode allows more than 0600, it is restricted.

    Raises:
        Damaged: The file is missing, too short, unreadable or not a regular file.
    """
    try:
        mode = path.lstat().st_mode
        if not stat.S_ISREG(mode):
            raise Damaged(f"{path} is not a file", path=str(path), hint="restore the key file from a backup")
        if mode & 0o077:
            path.chmod(0o600)
        seed = path.read_bytes()
    except FileNotFoundError:
        raise Damaged(
            f"{path} is missing, but this home has data that belongs to it",
            path=str(path),
            hint="restore the key file from a backup; with a new key, other machines would not recognise this one",
        ) from None
    except OSError as error:
        raise Damaged(
            f"{path} cannot be read: {error.strerror}", path=str(path), hint="check the file's rights"
        ) from None
    if len(seed) != KEY_BYTES:
        raise Damaged(
            f"{path} has {len(seed)} bytes but a key has {KEY_BYTES}",
            path=str(path),
            hint="restore the key file from a backup",
        )
    return SigningKey(seed)


def read_identity(data_dir: Path, database: Database) -> Identity:
    """Read the identity of a home that belongs to a mesh.

    Args:
        data_dir: The home's data directory.
        database: Its open ``mesh.db``.

    Returns:
        The identity.

    Raises:
        Damaged: A key file is missing, too short or unreadable, or does not belong to this home's data.
    """
    keys = data_dir / KEYS
    finish_rotation(data_dir, database)
    node = read_key(keys / "node.key")
    genesis = _genesis(keys, database)
    _refuse_foreign(keys / "node.key", node, store.fact(database.reader, "node key"))
    owner_public = store.fact(database.reader, "owner key")
    owner = None if owner_public is None else read_key(keys / "owner.key")
    if owner is not None:
        _refuse_foreign(keys / "owner.key", owner, owner_public)
    root_public = store.fact(database.reader, "root key")
    if root_public:
        _refuse_foreign(keys / "root.key", read_key(keys / "root.key"), root_public)
    return Identity(node, owner, genesis, mesh_id(genesis))


def write_owner_key(data_dir: Path, key: SigningKey) -> None:
    """Write the owner's key that another machine of this owner sent; the caller then records it in ``mesh.db``.

    Raises:
        OurFault: The disk cannot be written.
    """
    path = data_dir / KEYS / "owner.key"
    path.unlink(missing_ok=True)  # Left by a crash before it was recorded; the home does not count it as its own.
    write_key(path, key)


def make_next_key(data_dir: Path, entropy: Entropy) -> SigningKey:
    """Read this home's next key for a key rotation, or create it.

    It is on the disk before any other machine learns of it.

    Args:
        data_dir: The home's data directory.
        entropy: Source of randomness.

    Raises:
        Damaged: The key exists, but cannot be read.
        OurFault: The disk cannot be written.
    """
    path, part = data_dir / KEYS / f"{NEXT}.key", data_dir / KEYS / f"{NEXT}.part"
    if not path.exists():
        try:
            part.unlink(missing_ok=True)
            write_key(part, SigningKey(entropy(KEY_BYTES)))
            part.rename(path)
            sync(path.parent)
        except OSError as error:
            raise write_fault(path, error, hint="check the folder's rights and the disk") from error
    return read_key(path)


def has_next_key(data_dir: Path) -> bool:
    """Return whether a new key was created that has not replaced this home's key yet."""
    return (data_dir / KEYS / f"{NEXT}.key").exists()


def finish_rotation(data_dir: Path, database: Database) -> None:
    """Replace the old key file by the new one if the database states that the rotation is complete.

    Every step can be repeated. This deletes the old key. If the rotation is not complete, nothing happens: the new
    key may still wait for approval.

    Args:
        data_dir: The home's data directory.
        database: Its ``mesh.db``; a running node may have it open too.

    Raises:
        Damaged: The new key cannot be read.
        OurFault: The disk cannot be written.
    """
    path, node = data_dir / KEYS / f"{NEXT}.key", data_dir / KEYS / "node.key"
    public = store.fact(database.reader, "node key")
    if public is None or not path.exists() or read_key(path).public != public:
        return
    try:
        with suppress(FileNotFoundError):  # Another process has already replaced it.
            os.replace(path, node)
        sync(node.parent)
    except OSError as error:
        raise write_fault(node, error, hint="check the folder's rights and the disk") from error


def forget_root(data_dir: Path, database: Database) -> None:
    """Delete the root key from this home for good. Afterwards it exists only as the words that the user wrote down.

    Args:
        data_dir: The home's data directory.
        database: Its ``mesh.db``; a running node may have it open too.

    Raises:
        OurFault: The disk cannot be written; a second call continues.

    After a crash in between, the file may still exist; the node starts with it or without it.
    """
    database.write_now(store.put_fact, "root key", b"")
    try:
        (data_dir / KEYS / "root.key").unlink(missing_ok=True)
        sync(data_dir / KEYS)
    except OSError as error:
        raise OurFault(
            f"the root key cannot be removed: {error.strerror}", hint="check the folder's rights and the disk"
        ) from error


def _genesis(keys: Path, database: Database) -> bytes:
    """Read the genesis, and check that this machine is a member according to the stored records."""
    genesis = store.fact(database.reader, GENESIS_FACT)
    node = store.fact(database.reader, "node key")
    try:
        if genesis is not None and node is not None:
            control = store.category_records(database.reader, Category.CONTROL)
            members = Members(decode_untrusted(Genesis, genesis, bytes_max=200), mesh_id(genesis), control)
            if node_id(node) in members.certificates:
                return genesis
    except Malformed:
        pass
    raise Damaged(
        f"{database.path} contains no mesh that this machine is a member of, but there are keys in {keys}",
        path=str(database.path),
        hint="restore the database from a backup, or move the keys away to start with a new identity",
    )


def _refuse_foreign(file: Path, key: SigningKey, public: bytes | None) -> None:
    if key.public != public:
        raise Damaged(
            f"{file} is not the key that belongs to this home's data",
            path=str(file),
            hint="restore the right key file from a backup",
        )
