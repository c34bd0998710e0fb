"""Offline root key: signs records with it and applies them to a node's copy of the mesh, running or not.

The root key can expel any machine and appoint new administrators, so it repairs a mesh whose administrator went rogue.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.codec import Malformed, decode_untrusted
from mesh.base.crypto import SigningKey
from mesh.base.db import Database
from mesh.base.errors import Refused
from mesh.base.names import base32, node_id
from mesh.link.handshake import ROOT_BYTES_MAX, ROOT_RECORDS_MAX
from mesh.records.certificates import Certified, Genesis
from mesh.records.kinds import CERTIFICATE, EXPULSION
from mesh.records.offline_root import expel, promote
from mesh.records.record import Record, Verdict, admit, parse_untrusted
from mesh.records.schemas import BODIES
from mesh.replica import store
from mesh.replica.keystore import Identity, read_identity
from mesh.replica.replica import Replica
from mesh.replica.rotate_key import KeyRotation, only_one
from node.base.home.paths import Home
from node.base.peers.machine_names import find_machine

SETTLED_MS = 86_400_000
"""Age in milliseconds that a certificate must have to stay valid when its issuer is expelled; the issuer may have
created a newer one just before the expulsion."""


@contextmanager
def open_replica(home: Home) -> Iterator[tuple[Identity, Database, Replica]]:
    """Open a home's copy of the mesh, whether its node is running or not.

    Raises:
        Refused, Damaged, OurFault: The home contains no readable mesh.
    """
    if not home.mesh_db.exists():
        raise Refused(
            "this home does not belong to a mesh yet",
            reason="no_mesh",
            hint="run hivemesh up -d, or choose another home with --home",
        )
    with closing(Database(home.mesh_db, store.SCHEMA)) as database:
        identity = read_identity(Path(home.data_dir), database)
        replica = Replica(
            database, identity, read_clock, tuple, lambda: replica.members_now.certificates[identity.node_id].name
        )
        yield identity, database, replica


def shown(database: Database, replica: Replica) -> tuple[bytes, ...]:
    """Return the root key's expulsions to send in a handshake, newest first, up to a size limit."""
    root = replica.members_now.root
    expulsions = [
        r.wire for r, _ in store.records_of(database.reader, EXPULSION, read_clock().wall_ms) if r.author == root
    ]
    chosen: list[bytes] = []
    for wire in expulsions:
        if len(chosen) < ROOT_RECORDS_MAX and sum(map(len, chosen)) + len(wire) <= ROOT_BYTES_MAX:
            chosen.append(wire)
    return tuple(chosen)


def learn_untrusted(wires: Sequence[bytes], identity: Identity, database: Database, replica: Replica) -> None:
    """Store the root key's expulsions from a handshake, before deciding whether to accept the link; other records are
    ignored.

    Args:
        wires: Encoded records; may be any bytes.
        identity: Identity of this machine.
        database: ``mesh.db``; new records are written immediately, which is rare.
        replica: This machine's copy of the mesh.

    Raises:
        StorageFull, OurFault: The database cannot be written.
    """
    fresh: list[Record] = []
    for wire in wires[:ROOT_RECORDS_MAX]:
        try:
            record = parse_untrusted(wire)
        except Malformed:
            continue
        held = store.register(database.reader, record.author, record.kind, record.key)
        if (
            record.kind != EXPULSION
            or record.author != replica.members_now.root
            or (held is not None and held.order >= record.order)
        ):
            continue
        now_ms, author_of = read_clock().wall_ms, replica.members_now.author
        if admit(record, mesh=identity.mesh, author_of=author_of, bodies=BODIES, now_ms=now_ms) is Verdict.ADMIT:
            fresh.append(record)
    if fresh:
        now_ms = read_clock().wall_ms
        replica.stored_nowait(database.write_now(store.put_records, fresh, now_ms))


async def apply_records(replica: Replica, records: Sequence[Record]) -> dict[str, object]:
    """Apply records signed with the root key: validate them like received ones, store them, and send them to other
    machines.

    Raises:
        Refused: A record is invalid, or a newer one exists.
        StorageFull, OurFault: The database cannot be written; no record was stored.
    """
    taken = await replica.take_untrusted([record.wire for record in records], replica.me.node)
    if taken.forged or taken.refused:
        raise Refused(
            "the file contains records that this mesh's root key did not sign, or that have been replaced",
            reason="not_the_root",
            hint="sign a new file: hivemesh machine key root sign",
        )
    return {
        "records": len(records),
        "expelled": sorted(
            base32(n) for n, c in replica.members_now.certificates.items() if replica.members_now.is_out(c)
        ),
    }


def check_root(root: SigningKey, identity: Identity) -> None:
    """Verify that a key is the root key of this mesh.

    Raises:
        Refused: It is another key.
    """
    genesis = decode_untrusted(Genesis, identity.genesis, bytes_max=200)
    if root.public != genesis.root_key:
        raise Refused(
            "this is not the root key of this mesh",
            reason="not_the_root",
            hint="enter the words that `hivemesh machine key root export` showed",
        )


def sign_for(act: str, name: str, root: SigningKey, identity: Identity, database: Database, replica: Replica) -> Record:
    """Sign a record about a machine with the root key.

    Args:
        act: ``expel``; ``admin`` to make the machine an administrator; or ``rotation`` to approve its request for a
            new key.
        name: The machine, as typed by a user.
        root: The root key, verified.
        identity: Identity of this machine.
        database: ``mesh.db``.
        replica: This machine's copy of the mesh.

    Raises:
        Usage: No machine, or several, have this name.
        Refused: Too many certificates would have to stay valid; or there is no request for a new key, or more than
            one, or it is not allowed.
    """
    # An admin's expulsion of another admin can be answered by the same; the root key must be able to make it final.
    member = find_machine(name, [replica.me, *replica.members()], expelled_too=act == "expel")
    certified = replica.members_now.certificates[member.node]
    wall_ms = read_clock().wall_ms
    if act == "rotation":
        rotating = KeyRotation(database.path.parent, database, identity, replica, read_clock, os.urandom)
        asked = only_one(rotating.asking(member.node), member.name, "")
        return rotating.certify(asked, rotating.may_let_in(asked), root)
    newest = store.newest_version(database.reader, node_id(root.public))
    if act == "admin":
        return promote(root, identity.mesh, certified, os.urandom(8), wall_ms=wall_ms, newest=newest)
    return expel(
        root, identity.mesh, certified.lineage, kept_of(certified, database, replica), wall_ms=wall_ms, newest=newest
    )


def kept_of(expelled: Certified, database: Database, replica: Replica) -> list[bytes]:
    """List the certificates issued by an expelled machine that stay valid: those older than SETTLED_MS,
    except its own.
    """
    now_ms = read_clock().wall_ms
    received = {record.body: at_ms for record, at_ms in store.records_of(database.reader, CERTIFICATE, now_ms)}
    return sorted(
        c.fingerprint
        for c in replica.members_now.certificates.values()
        if c.issuer == expelled.node
        and c.lineage != expelled.lineage
        and now_ms - received.get(c.wire, now_ms) >= SETTLED_MS
    )
