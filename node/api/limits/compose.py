"""Connects spending, limits, quota, holds, checkpoints and the report to the node."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from node.api.limits.budgets import start_budgets
from node.api.limits.checkpoints import start_checkpoints
from node.api.limits.hold import start_hold
from node.api.limits.parts import LimitParts
from node.api.limits.quota import start_quota
from node.api.limits.report import start_report
from node.api.limits.spend import start_spend
from node.supervisor import open_supervisor


@asynccontextmanager
async def open_limits(parts: LimitParts) -> AsyncIterator[LimitParts]:
    """Run the brakes during the block."""
    async with open_supervisor("limits") as nursery:
        start_hold(parts, nursery)
        start_spend(parts, nursery)
        start_quota(parts, nursery)
        start_checkpoints(parts, nursery)
        start_budgets(parts, nursery)
        start_report(parts, nursery)
        yield parts
