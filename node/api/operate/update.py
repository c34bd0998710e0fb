"""Connects updates to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts


async def start_update(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start updates."""
