"""Connects the regular clean-up of the stores to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts


async def start_upkeep(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start the regular clean-up of the stores."""
