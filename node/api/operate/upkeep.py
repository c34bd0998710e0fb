"""Connects the regular care of databases and memory to the node."""

from __future__ import annotations

from node.api.operate.parts import OperateParts
from node.daemon.upkeep import Upkeep
from node.limits.spend.ledger import FleetLedger
from node.supervisor import Supervisor
from node.system.heap import run_releases


async def start_upkeep(parts: OperateParts, nursery: Supervisor) -> None:
    """Start checking and compacting the databases, and releasing free memory."""
    assert isinstance(parts.limits.ledger, FleetLedger)
    upkeep = Upkeep(parts.node.home, [*parts.databases, parts.limits.ledger.database])
    parts.warnings.append(upkeep.warnings)
    nursery.keep_running("upkeep", upkeep.run)
    nursery.keep_running("upkeep", run_releases)
