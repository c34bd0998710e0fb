"""Connects the regular care of databases and memory to the node."""

from __future__ import annotations

import trio

from node.api.operate.parts import OperateParts
from node.daemon.upkeep import Upkeep
from node.limits.spend.ledger import FleetLedger
from node.system.heap import run_releases


async def start_upkeep(parts: OperateParts, nursery: trio.Nursery) -> None:
    """Start checking and compacting the databases, and releasing free memory."""
    assert isinstance(parts.limits.ledger, FleetLedger)
    upkeep = Upkeep(parts.node.home, [*parts.databases, parts.limits.ledger.database])
    parts.warnings.append(upkeep.warnings)
    nursery.start_soon(upkeep.run)
    nursery.start_soon(run_releases)
