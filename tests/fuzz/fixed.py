"""One mesh that is the same in every run, for the sound bytes of its targets."""

from __future__ import annotations

import tempfile
from functools import cache
from pathlib import Path

from mesh.base.codec import encode
from mesh.base.db import Database
from mesh.link.handshake import HelloCache, Initiator, Responder, Session
from mesh.records import kinds
from mesh.records.presence import Presence
from mesh.replica import store
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from tests.fuzz.target import OPEN
from tests.support.fakes.meshes import NOW, Drawn, Machine, Mesh

MESH = Mesh("fuzz")
MINI = MESH.machine("mini")
MEMBERS = MESH.members()
GATE = bytes(32)
PRESENCE = encode(Presence(bytes(8), 30, "studio", "0.1.0", ("192.0.2.1:1",), (bytes(4),), 1, 2))
RECORD = MESH.sign(MINI, kinds.PRESENCE, b"", PRESENCE)


def initiator() -> Initiator:
    return Initiator(MESH.credentials(MESH.founder, MEMBERS), GATE, entropy=Drawn("i"), now=NOW, expected=None)


def responder() -> Responder:
    return Responder(MESH.credentials(MINI, MEMBERS), (GATE,), HelloCache(), entropy=Drawn("r"), now=NOW)


def initiated() -> Session:
    """The dialling side's session of a sound handshake."""
    here, there = initiator(), responder()
    return here.answer_untrusted(there.accept_untrusted(here.hello))[1]


SESSION = initiated()


@cache
def folder(name: str) -> Path:
    """A folder of its own that lasts as long as the run."""
    return Path(OPEN.enter_context(tempfile.TemporaryDirectory(prefix=f"hivemesh-fuzz-{name}-")))


def opened(name: str, machine: Machine) -> tuple[Identity, Database, Replica]:
    """A machine's copy of the mesh in a real file; closed at the end of the run."""
    identity = Identity(machine.key, None, MESH.genesis, MESH.mesh)
    database = Database(folder(name) / "mesh.db", store.SCHEMA, durable=False)
    OPEN.callback(database.close)
    database.write_now(lambda connection: store.put_records(connection, MESH.records, NOW.wall_ms))
    return identity, database, Replica(database, identity, lambda: NOW, tuple, lambda: "studio")
