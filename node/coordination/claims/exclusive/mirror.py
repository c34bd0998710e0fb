"""This machine's copy of a keeper's table, from which its gate knows what others hold."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from mesh.base.names import NodeId
from node.base.messages.keeper import ENDED, REVOKED, Changes
from node.coordination.claims.exclusive.turn import Turn
from node.coordination.claims.exclusive.view import ExclusiveClaim
from node.coordination.claims.exclusive.wire import claim_of

ROWS_MAX = 12_000
"""Room for the full tables of a keeper and of the one before it; further rows are left out."""


@dataclass(frozen=True, slots=True)
class Row:
    """A claim that is held or queued.

    Attributes:
        until_ms: Steady time at which the keeper frees it, unless it is renewed.
        is_former: An earlier keeper granted it.
    """

    node: NodeId
    claim: ExclusiveClaim
    until_ms: int
    is_revoked: bool
    is_former: bool = False


@dataclass(slots=True)
class Mirror:
    """The copy; it is not stored.

    Attributes:
        fresh_ms: Steady time at which the copy is known to have been complete.
        closed_ms: Steady time until which the keeper grants nothing; 0 if it is open.
    """

    rows: dict[str, Row] = field(default_factory=dict)
    run: bytes = bytes(8)
    upto: int = 0
    fresh_ms: int = 0
    closed_ms: int = 0
    awaited: tuple[NodeId, ...] = ()

    def on_keeper(self) -> None:
        """Keep what the earlier keeper granted, because its holders believe it until the new one opens."""
        self.rows = {key: replace(row, is_former=True) for key, row in self.rows.items() if row.claim.token}
        self.run, self.upto, self.fresh_ms, self.closed_ms, self.awaited = bytes(8), 0, 0, 0, ()

    def apply(self, turn: Turn, changes: Changes, name_of: Callable[[NodeId], str]) -> list[ExclusiveClaim]:
        """Take a page unless it is old or one is missing before it; returns its claims that were granted, ended ones
        included.
        """
        if changes.run != self.run and changes.after == 0:
            self.rows, self.run, self.upto = (
                {key: row for key, row in self.rows.items() if row.is_former},
                changes.run,
                0,
            )
        if changes.run != self.run or not changes.after <= self.upto <= changes.upto:
            return []
        claims = [claim_of(entry, turn.repository, name_of(entry.node), turn.wall_ms) for entry in changes.entries]
        for entry, claim in zip(changes.entries, claims, strict=True):
            self.rows.pop(claim.id, None)
            if entry.state != ENDED and len(self.rows) < ROWS_MAX:
                self.rows[claim.id] = Row(entry.node, claim, turn.now_ms + entry.left_ms, entry.state == REVOKED)
        if changes.stamp <= turn.now_ms:
            self.fresh_ms = max(self.fresh_ms, changes.stamp)
        if not changes.closed_ms and (self.closed_ms or not self.upto):
            self.rows = {key: row for key, row in self.rows.items() if not row.is_former}
        self.upto, self.closed_ms, self.awaited = (
            changes.upto,
            changes.closed_ms and turn.now_ms + changes.closed_ms,
            changes.awaited,
        )
        return [claim for claim in claims if claim.token]

    def expire(self, now_ms: int) -> None:
        """Drop the rows whose time is over."""
        for key in [key for key, row in self.rows.items() if now_ms >= row.until_ms]:
            del self.rows[key]
