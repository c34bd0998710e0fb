"""Composition of report."""

from __future__ import annotations

import trio

from node.api.limits.parts import LimitParts


def start_report(parts: LimitParts, nursery: trio.Nursery) -> None:
    """Start the services, and add their handlers."""
