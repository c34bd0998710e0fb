"""The settings that bound what a machine stores, and the deletions that follow from them. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from node.base.storage.disk_budget import (
    CACHES,
    COPIES,
    EXPIRED,
    NEVER,
    SNAPSHOTS,
    WORKSPACES,
    YOUNG_MS,
    Bound,
    Item,
    plan_deletions,
)
from node.undo.store import COPIES_MAX

LIMIT_KEYS = (
    "disk.bytes_max",
    "tasks.kept_bytes_max",
    "undo.copies_bytes_max",
    "undo.snapshots_bytes_max",
    "tasks.keep_d",
)
"""The settings, in the order of the fields of :class:`SpaceLimits`."""


class SpaceLimits(NamedTuple):
    """The values of those settings."""

    budget_bytes: int
    kept_bytes: int
    copies_bytes: int
    snapshots_bytes: int
    keep_d: int

    def with_setting(self, key: str, value: int) -> SpaceLimits:
        """Return the limits after a change of one setting."""
        return self._replace(**{self._fields[LIMIT_KEYS.index(key)]: value})

    def bounds(self) -> list[Bound]:
        """Return the limits of single kinds."""
        return [
            Bound(CACHES, self.kept_bytes, first=WORKSPACES),
            Bound((COPIES,), self.copies_bytes, COPIES_MAX, by_project=True),
        ]

    def losses(self, items: Sequence[Item], now_ms: int, room_bytes: int = NEVER) -> set[Item]:
        """Return the only copies that go early, now or after their first day. Among snapshots it is an estimate."""
        bounds = [*self.bounds(), Bound((SNAPSHOTS,), self.snapshots_bytes)]
        budget_bytes = self.budget_bytes or NEVER
        plan = plan_deletions(items, now_ms + YOUNG_MS, bounds, budget_bytes=budget_bytes, room_bytes=room_bytes)
        return {item for item, reason in plan if item.is_only_copy and reason != EXPIRED}
