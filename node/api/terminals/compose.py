"""Connects terminals to the node's tasks, sessions, hooks and inbox."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import trio

from node.api.fleet import FleetHandlers
from node.api.learning import NodeParts
from node.api.terminals.directory import open_directory
from node.control.server import VerbHandler


@asynccontextmanager
async def open_terminals(node: NodeParts, fleet: FleetHandlers) -> AsyncIterator[dict[str, VerbHandler]]:
    """Serve this machine's terminals during the block, and yield the handlers of their operations."""
    verbs: dict[str, VerbHandler] = {}
    terminals = open_directory(node)
    async with trio.open_nursery() as nursery:
        yield verbs
        nursery.cancel_scope.cancel()
