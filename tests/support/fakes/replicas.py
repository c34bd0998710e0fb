"""Replicas over real files, with clocks the test turns and links the test states."""

from __future__ import annotations

from pathlib import Path

import trio

from mesh.base.clock import Now
from mesh.base.codec import encode
from mesh.base.db import Database
from mesh.base.names import NodeId
from mesh.records import kinds
from mesh.records.kinds import Role
from mesh.records.presence import Presence, link_mark
from mesh.records.record import Record
from mesh.records.schemas import SealedBody
from mesh.replica import replica, store
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from tests.support.fakes.meshes import NOW, Machine, Mesh

SEALED = encode(SealedBody(0, bytes(60)))
UNKNOWN = 999


class Node:
    """A replica over a real file, with a clock the test turns and links the test states."""

    def __init__(self, mesh: Mesh, machine: Machine, folder: Path) -> None:
        self.mesh, self.machine, self.folder = mesh, machine, folder
        self.now = NOW
        self.linked: set[NodeId] = set()
        self.open()
        self.database.write_now(lambda c: store.put_records(c, mesh.records, NOW.wall_ms))
        self.restart()

    def open(self) -> None:
        self.database = Database(self.folder / f"{self.machine.node.hex()}.db", store.SCHEMA, durable=False)
        identity = Identity(self.machine.key, None, self.mesh.genesis, self.mesh.mesh)
        self.replica = Replica(self.database, identity, lambda: self.now, lambda: self.linked, lambda: "studio")

    def restart(self) -> None:
        self.database.close()
        self.open()

    def pass_s(self, seconds: float) -> None:
        self.now = Now(self.now.wall_ms + int(seconds * 1000), self.now.steady_s + seconds)

    def jump_ms(self, wall_ms: int) -> None:
        self.now = Now(self.now.wall_ms + wall_ms, self.now.steady_s)

    def pushed(self) -> list[replica.Push]:
        out = []
        while True:
            try:
                out.append(self.replica.pushed.receive_nowait())
            except trio.WouldBlock:
                return out

    async def take(self, *records: Record, source: NodeId = NodeId(bytes(16))) -> replica.MergeResult:
        return await self.replica.take_untrusted([r.wire for r in records], source)


class Cast:
    """A mesh with some machines, and a replica of any of them."""

    def __init__(self, folder: Path) -> None:
        self.mesh = Mesh("replica")
        self.mini = self.mesh.machine("mini")
        self.bens = self.mesh.machine("bens", owner=self.mesh.signing_key())
        self.viewer = self.mesh.machine("viewer", roles=Role.VIEWER)
        self.folder = folder
        self.nodes: list[Node] = []

    def node(self, machine: Machine | None = None) -> Node:
        self.nodes.append(Node(self.mesh, machine or self.mesh.founder, self.folder))
        return self.nodes[-1]

    def presence(
        self, machine: Machine, links: list[NodeId], *, version: int | None = None, name: str = "shown"
    ) -> Record:
        marks = tuple(link_mark(machine.node, other) for other in links)
        body = encode(Presence(machine.boot, 30, name, "0.1.0", ("192.0.2.1:9847",), marks, 0, 2))
        return self.mesh.sign(machine, kinds.PRESENCE, b"", body, version)
