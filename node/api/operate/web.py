"""Connects the HTTP interface to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts


async def start_web(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start the HTTP interface."""
