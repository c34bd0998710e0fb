"""Composition of hold."""

from __future__ import annotations

import trio

from node.api.limits.parts import LimitParts


def start_hold(parts: LimitParts, nursery: trio.Nursery) -> None:
    """Start the services, and add their handlers."""
