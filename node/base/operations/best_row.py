"""Chooses among the rows that one session has on several machines."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.base.names import NodeId, base32
from node.base import replies


def best_row(rows: Iterable[replies.Session], me: NodeId) -> replies.Session | None:
    """Choose a row of ``fleet``: that of a machine that answers, then the one that runs, then this machine's."""
    return min(rows, key=lambda row: (row["stale"], row["status"] == "ended", row["node"] != base32(me)), default=None)
