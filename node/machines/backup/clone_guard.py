"""Clone guard of ``self restore``: asks the machine's last addresses whether it still runs there.

Only the first message of a handshake is sent, and the answer proves the key. This side signs nothing that leaves it, so
no machine sees a second one with that key. A machine that is off or elsewhere is not found;
``mesh.overlay.clone_guard`` detects it once both run.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

import trio

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, Refused
from mesh.base.names import NodeId
from mesh.link.dial import ADDRESSES_MAX, run_dial
from mesh.link.handshake import Credentials, Initiator
from mesh.records.kinds import PRESENCE
from mesh.records.presence import read_untrusted
from mesh.replica import store
from node.machines.backup.copies import open_mesh

ASK_S = 3.0
"""Longest wait for an answer; a silent address counts as one at which the machine does not run."""


class _Question:
    """A handshake that ends after the answer."""

    def __init__(self, initiator: Callable[[], Initiator], answered: Callable[[], None]) -> None:
        self._initiator, self._answered = initiator(), answered
        self.hello, self.left_untrusted = self._initiator.hello, self._initiator.left_untrusted

    def _end(self, reply: bytes) -> NoReturn:
        self._initiator.answer_untrusted(reply)
        self._answered()
        raise Refused("the handshake is not completed")

    answer_untrusted = _end


async def find_original(folder: Path) -> str | None:
    """Return an address at which a node answers with the identity of an unpacked backup, or with a later key of it."""
    with open_mesh(folder) as (identity, replica, keys):
        members, now = replica.members_now, read_clock()
        records = store.records_of(keys.database.reader, PRESENCE, 0, identity.node_id)
        addresses = [
            address for record, _ in records if (presence := read_untrusted(record)) for address in presence.addresses
        ]
        check = partial(
            members.check_untrusted, now_s=now.wall_s, me=NodeId(bytes(len(identity.node_id))), expired_too=True
        )
        credentials = Credentials(identity.node, identity.mesh, members.chain_of(identity.node_id), bytes(8), 0, check)
        lineage = members.certificates[identity.node_id].lineage
        initiator = partial(
            Initiator,
            credentials,
            keys.ring()[0].key,
            entropy=os.urandom,
            now=now,
            expected=identity.node_id,
            lineage=lineage,
        )
    found: list[str] = []

    async def ask(address: str) -> None:
        with suppress(MeshError):
            await run_dial(
                [address],
                partial(_Question, initiator, partial(found.append, address)),
                task_status=trio.TASK_STATUS_IGNORED,
            )
        if found:
            nursery.cancel_scope.cancel()

    with trio.move_on_after(ASK_S):
        async with trio.open_nursery() as nursery:
            for address in addresses[:ADDRESSES_MAX]:
                nursery.start_soon(ask, address)
    return next(iter(found), None)
