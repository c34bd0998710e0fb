"""Head of the grants' audit log as a signed, sealed record in the mesh.

The outsiders' server can write the log and its anchor file, but not this record, of which other machines keep copies.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass

import trio

from mesh.base.clock import read_clock, version_ms
from mesh.base.errors import MeshError
from mesh.base.ports import Sealer
from mesh.records.kinds import AUDIT_HEAD, DAY_MS
from mesh.replica.replica import Replica
from query.access.grant_store import Register

ANCHOR_S = 60.0
"""Seconds between two records while the log grows."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class AuditAnchor:
    """Checks the audit log against this machine's record, and renews the record."""

    replica: Replica
    register: Register
    sealer: Sealer

    async def run(self) -> None:
        """Check and renew until cancelled. The first record waits, so that after a restore the other machines' copy can
        come back.
        """
        changes = self.replica.changes({AUDIT_HEAD})
        due_s = trio.current_time() + ANCHOR_S
        while True:
            if is_due := trio.current_time() >= due_s:
                due_s = trio.current_time() + ANCHOR_S
            try:
                await self.check(is_due=is_due)
            except MeshError as fault:
                log.warning("the audit log was not anchored in the mesh: %s", fault.message)
            with trio.move_on_at(due_s):
                await changes.receive()

    async def check(self, *, is_due: bool) -> None:
        """Record a cut if the log lacks the published head; publish the present head then, and if it is due."""
        now, replica = read_clock(), self.replica
        entry = next(
            (
                one
                for one in replica.entries(AUDIT_HEAD)
                if replica.members_now.is_same_machine(one.author, replica.me.node)
            ),
            None,
        )
        kept = self.sealer.unseal(entry.body, entry.author) if entry else None
        if (
            entry
            and kept == (self.register.audit_head() or "").encode()
            and now.wall_ms - version_ms(entry.version) < DAY_MS
        ):
            return
        is_cut = (
            kept is not None
            and await trio.to_thread.run_sync(self.register.require_head, kept, "the mesh", now) is False
        )
        if (is_due or is_cut) and (head := self.register.audit_head()):
            await replica.publish(AUDIT_HEAD, b"head", self.sealer.seal(head.encode()))
