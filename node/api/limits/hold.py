"""Composition of hold."""

from __future__ import annotations

import trio

from node.api.limits.parts import LimitParts


def start_hold(parts: LimitParts, nursery: trio.Nursery) -> None:
    """Start the services, and add their handlers."""
    nursery.start_soon(_set_ready, parts)


async def _set_ready(parts: LimitParts) -> None:
    await trio.lowlevel.checkpoint()
    parts.node.runs.context.brakes.set_ready()
