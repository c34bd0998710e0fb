"""Declaration of the regular care of databases and memory."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.base.system.heap import run_releases
from node.limits.spend.feature import SPEND
from node.machines.upkeep.databases import Upkeep


def _open(node: Node, nursery: Supervisor) -> None:
    databases = [*node.databases.values(), node.get(SPEND).ledger.database]
    upkeep = Upkeep(node.home, databases)
    node.warnings.append(upkeep.warnings)
    nursery.keep_running("upkeep", upkeep.run)
    nursery.keep_running("upkeep", lambda: run_releases(databases))


UPKEEP: Feature[None] = Feature("upkeep", _open)
