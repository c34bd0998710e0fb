"""A hostile member for tests: it has the keys of a machine that joined correctly, and sends arbitrary data over the
real link.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import trio

from mesh.base.clock import read_clock, version_ms
from mesh.base.db import Database
from mesh.base.names import NodeId
from mesh.link.dial import run_dial
from mesh.link.link import Link
from mesh.records.clone_proof import make_boot
from mesh.records.record import make
from mesh.records.sealing import FleetSealer
from mesh.replica import store
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import Identity, read_identity
from mesh.replica.replica import Replica
from node.base.home.paths import find_home
from node.machines.handshake import HandshakeFactory
from tests.process.nodes import Node


class Rogue:
    """What a stopped machine's home holds, in other hands.

    Args:
        node: The machine; its own node must have ended.
        victim: Whom it links to.
    """

    def __init__(self, node: Node, victim: Node) -> None:
        home = find_home(str(node.home), {})
        self.database = Database(Path(home.mesh_db), store.SCHEMA)
        self.identity: Identity = read_identity(Path(home.data_dir), self.database)
        self.replica = Replica(self.database, self.identity, read_clock, tuple, lambda: node.name)
        keyring = GroupKeys(self.database, self.replica, read_clock, secrets.token_bytes)
        boot = make_boot(max(read_clock().wall_ms, version_ms(self.replica.newest) + 1), secrets.token_bytes)
        self.gatehouse = HandshakeFactory(self.identity, keyring, self.replica, boot)
        self.sealer = FleetSealer(self.identity.node_id, keyring.fleet, lambda _: True, entropy=secrets.token_bytes)
        self.address = victim.facts["listen"][0]
        self.victim: NodeId = next(m.node for m in self.replica.members() if m.name == victim.name)

    def sign(self, kind: int, key: bytes, body: bytes, version: int | None = None) -> bytes:
        """Sign any record at all."""
        version = self.replica._issue() if version is None else version
        return make(self.identity.node, self.identity.mesh, kind, key, version, body).wire

    @asynccontextmanager
    async def link(self) -> AsyncIterator[Link]:
        """Link to the victim while the block lasts; nothing it sends is answered by itself."""
        async with trio.open_nursery() as nursery:
            with trio.fail_after(30):
                link: Link = await nursery.start(
                    partial(run_dial, [self.address], lambda: self.gatehouse.initiator(self.victim))
                )
            try:
                yield link
            finally:
                link.close_nowait("enough")
                with trio.move_on_after(3, shield=True):
                    await link.closed.wait()
                nursery.cancel_scope.cancel()
