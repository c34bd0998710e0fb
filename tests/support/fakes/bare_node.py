"""The parts of a node that decide about other machines: real certificates, records and settings, and no links."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.clock import read_clock
from mesh.base.db import Database
from mesh.base.names import NodeId, base32
from mesh.base.ports import Incoming
from mesh.records.kinds import Role
from mesh.records.sealing import FleetSealer
from mesh.replica import store
from mesh.replica.group_keys import FLEET, GATE, GroupKeys
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from node.base.config.live import LiveSettings
from node.base.config.settings import load_settings
from node.base.home.lock import make_home
from node.base.home.paths import find_home
from node.base.operations.call import Call
from node.base.peers.rights import BY_TRUST
from node.machines.trust import own_admins, own_keys
from tests.support.fakes.meshes import WORKING, Machine, Mesh

ADMIN = WORKING | Role.ADMIN
DAY_MS = 86_400_000


def call(**args: object) -> Call:
    return Call("test", args)


def sealer_of(machine: Machine) -> FleetSealer:
    return FleetSealer(machine.node, {0: bytes(32)}, lambda _: True, entropy=os.urandom)


def listed(machine: Machine) -> str:
    """Write a machine as a list in the settings has it."""
    return f'["machine~{base32(machine.node)}"]'


class Channel:
    """Keeps what is sent. The other machine's messages are made by a function of that."""

    def __init__(self, peer: NodeId, answer: Callable[[list[bytes]], bytes | None]) -> None:
        self.peer, self._answer = peer, answer
        self.sent: list[bytes] = []

    async def send(self, data: bytes) -> None:
        self.sent.append(data)

    async def receive(self) -> bytes | None:
        return self._answer(self.sent)


async def replies_to(serve: Any, sender: Machine, messages: Any, request: object, answer: Any = None) -> list[Any]:
    """Have a handler serve a request; ``answer`` makes each further message from the handler's last one."""

    def decoded(data: bytes) -> Any:
        return messages.decode_untrusted(data, bytes_max=1 << 20)

    channel = Channel(sender.node, lambda sent: answer and messages.encode(answer(decoded(sent[-1]))))
    await serve(Incoming(channel, 0, messages.encode(request)))
    return list(map(decoded, channel.sent))


class Fleet(Mesh):
    """Ana's mesh, founded by ``studio``."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        super().__init__(now_s=int(time.time()) - 60)
        self.folder, self.stack = folder, stack
        self.ben = self.signing_key()

    def open(self, me: Machine | None = None, settings: str = "", *, known_for_ms: int = 0) -> Any:
        """Open a machine that knows the records so far. A test puts the features that it needs into ``parts``."""
        me = me or self.founder
        make_home(home := find_home(str(self.folder / base32(me.node)[:4]), {}))
        home.identity_dir.mkdir(exist_ok=True)
        home.config_file.write_text(settings)
        database = self.stack.enter_context(closing(Database(home.mesh_db, store.SCHEMA, durable=False)))

        def fill(connection: Any) -> None:
            store.put_records(connection, self.records, read_clock().wall_ms - known_for_ms)
            store.add_secret(connection, GATE, bytes(32), count_max=8)
            store.put_secret(connection, FLEET, 0, bytes(32))

        database.write_now(fill)
        identity, linked = Identity(me.key, None, self.genesis, self.mesh), set()
        replica = Replica(database, identity, read_clock, lambda: linked, lambda: "here")
        live = LiveSettings(home, load_settings(home, {}), {}, lambda *_: None)
        live.keys_of = lambda key: replica.members_now.lineage_of(key)
        live.members = lambda: [replica.me, *replica.members()]
        live.admins = lambda: own_admins(replica)
        live.own_keys = lambda: own_keys(replica)
        parts: dict[Any, Any] = {}
        return SimpleNamespace(
            home=home,
            database=database,
            identity=identity,
            replica=replica,
            linked=linked,
            live=live,
            keyring=GroupKeys(database, replica, read_clock, os.urandom),
            sealer=sealer_of(me),
            overlay=SimpleNamespace(links={}, duplicates=SimpleNamespace(known=set)),
            warnings=[],
            parts=parts,
            get=lambda feature: parts[feature.name],
        )


async def trust(node: Any, *machines: Machine) -> None:
    """Store a person's yes to some machines."""
    trusted = {base32(machine.node): list(BY_TRUST) for machine in machines}
    await node.live.decided.change(lambda before: replace(before, trusted=trusted))


IDLE: Any = SimpleNamespace(keep_running=lambda *_: None)
"""A supervisor that starts nothing."""


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with ExitStack() as stack:
        yield Fleet(tmp_path, stack)
