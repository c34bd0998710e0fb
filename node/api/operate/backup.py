"""Connects backups to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts


async def start_backup(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start backups."""
