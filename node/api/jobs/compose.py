"""Connects jobs, profiles and their history to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts


async def start_jobs(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start the jobs of this machine, and add the handlers of their commands."""
