"""Recovery after the node's databases were restored from a backup: suspends grants and joins until the node is up to
date.

Revocations, expulsions, forgettings and used invites may be missing in the backup. They come back with one sync with
another member, and then the node resumes by itself. If there is no other member, the user has to accept the old state
(``doctor --accept-restore``).
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

import trio

from mesh.base.clock import Now, read_clock
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.link.ticks import next_tick
from mesh.overlay.held_link import HeldLink
from mesh.records.clone_proof import boot_start_ms
from mesh.replica.replica import Replica
from node.base.operations.call import Call
from node.base.storage.restore_mark import ACCEPT_HINT, RestoreMarkFile
from query.access.grant_store import Register

NOTE_S = 600.0
"""Seconds between two updates of the newest version in the restore marker; a power cut loses at most the last ones."""
LOOK_S = 1.0
"""Seconds between two checks whether a suspended node has been synchronised."""

log = logging.getLogger(__name__)


def latest_signed(replica: Replica, boot: bytes, started: Now) -> int:
    """Return the latest time, as a record version, that anything signed since this start can contain."""
    lived_ms = int(1000 * (read_clock().steady_s - started.steady_s)) + 1
    return max(replica.newest, (boot_start_ms(boot) + lived_ms) << 16)


@dataclass(frozen=True, slots=True)
class RestoreRecovery:
    """Suspends and resumes the node after a restore.

    Attributes:
        links: The node's open links.
        signed_until: Returns the latest version that anything signed since this start can contain.
        apply: Revokes the grants on this machine whose revocation is in the mesh.
    """

    keeper: RestoreMarkFile
    replica: Replica
    register: Register
    links: Mapping[NodeId, HeldLink]
    signed_until: Callable[[], int]
    apply: Callable[[], Awaitable[None]]

    @property
    def suspended(self) -> bool:
        """True while grants are refused and no machines can join."""
        return self.keeper.restored

    def warnings(self) -> list[str]:
        """Return the warning to show while the node is suspended."""
        if not self.suspended:
            return []
        old = "this machine" if len(self.keeper.old) > 1 else "".join(self.keeper.old) or "a database"
        return [
            f"{old} was restored from a backup; grants are refused and no machine can join for now. "
            f"To resume, {ACCEPT_HINT}"
        ]

    async def run(self) -> None:
        """Update the restore marker, and suspend or resume the node, until cancelled.

        If cancelled: the newest version is stored in the marker.
        """
        try:
            while True:
                try:
                    await self._check()
                except MeshError as fault:
                    log.error("the restore marker cannot be written: %s", fault.message)
                await trio.sleep_until(next_tick(LOOK_S))
        finally:
            self._store_last_version()

    async def _check(self) -> None:
        if self.replica.own_came_back:
            self.replica.own_came_back = False
            if not self.suspended:
                await trio.to_thread.run_sync(self.keeper.suspect)
                log.warning(
                    "another machine has newer records of this machine than this machine itself: %s", self.warnings()[0]
                )
        if self.suspended:
            await self.register.hold(True)
            if any(held.exchange.level.is_set() for held in self.links.values()):
                await self._resume("this node has synchronised with another machine")
        if self.signed_until() - self.keeper.mark.newest >= int(NOTE_S * 1000) << 16:
            await trio.to_thread.run_sync(self.keeper.note, self.signed_until())

    async def _resume(self, why: str) -> None:
        """Resume the node, after applying the revocations that were missing."""
        await self.apply()
        await trio.to_thread.run_sync(self.keeper.lift)
        await self.register.hold(False)
        log.warning("grants are accepted and machines can join again: %s", why)

    def _store_last_version(self) -> None:
        try:
            self.keeper.note(self.signed_until())
        except MeshError as fault:
            log.error("the restore marker cannot be written: %s", fault.message)

    async def accept(self, call: Call) -> object:
        """Resume with the restored state, because the user confirms that it is intended."""
        was = self.suspended
        if was:
            await self._resume("the user accepted the restored state")
        return {"accepted": was}
