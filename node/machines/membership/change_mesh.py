"""Moves this machine to another mesh, for ``machine leave``, ``join`` and ``machine pair``: stores the new identity and
notifies the members of the old mesh.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, replace

import trio

from mesh.base.codec import encode
from mesh.base.errors import MeshError
from mesh.overlay.overlay import Overlay
from mesh.records import kinds
from mesh.records.certificates import LeavingBody
from mesh.replica import former_meshes
from mesh.replica.former_meshes import FORMER_KEYS_MAX, FORMER_MAX, FormerMesh
from mesh.replica.group_keys import GroupKeys
from mesh.replica.join_credentials import JoinCredentials
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica

TELL_S = 3.0
"""Longest wait until the linked machines know that this machine leaves."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MeshMove:
    """Moves this machine to another mesh.

    Attributes:
        decide_move: Stores a new identity; blocking. It is used after the parts of the node have restarted.
    """

    identity: Identity
    replica: Replica
    keyring: GroupKeys
    overlay: Overlay
    decide_move: Callable[[JoinCredentials, int], None]

    async def move(self, credentials: JoinCredentials) -> int:
        """Store the new identity, and publish that this machine has left the old mesh. Members that are offline now get
        that record when they next connect.

        Returns:
            The number of linked machines, which were notified.

        Raises:
            Refused, OurFault: The identity was not stored, and this machine has not left.
        """
        now_ms = self.replica.now_ms()
        former = former_meshes.load(self.keyring.database.reader, now_ms)
        # An expelled machine is out already, and one that was always alone has nobody to notify.
        leaves = self.replica.me.state != "expelled" and any(member.is_in for member in self.replica.members())
        if self.replica.me.node in self.overlay.duplicates.known():
            leaves = False  # The record would end the membership of the other machine with this key too.
            log.warning("another machine runs with this machine's old key, and stays a member")
        body = encode(LeavingBody(now_ms // 1000))
        if leaves:
            keys = tuple(key.key for key in self.keyring.ring()[:FORMER_KEYS_MAX])
            former = (*former, FormerMesh(self.identity.mesh, self.replica.sign(kinds.LEAVING, b"", body).wire, keys))
        await trio.to_thread.run_sync(self.decide_move, replace(credentials, former=former[-FORMER_MAX:]), now_ms)
        if not leaves:
            return 0
        try:
            await self.replica.publish(kinds.LEAVING, b"", body)
        except MeshError as fault:
            log.warning("the other machines were not notified that this machine left: %s", fault.message)
        told = len(self.overlay.links)
        with trio.move_on_after(TELL_S):
            while self.overlay.links:  # noqa: ASYNC110 - each machine closes its link once it knows
                await trio.sleep(0.02)
        return told
