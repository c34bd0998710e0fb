"""Handlers of reach."""

from __future__ import annotations

import trio

from node.api.terminals.parts import TerminalParts
from node.control.server import VerbHandler


def start_reach(parts: TerminalParts, nursery: trio.Nursery) -> dict[str, VerbHandler]:
    """Start the services, and return the handlers by the name of their operation."""
    return {}
