"""The node's side of the HTTP interface, shared by the listeners and the service that they load late."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

import trio

from node.web.left_orders import LeftOrders
from node.web.operations import Operations
from node.web.route import Route
from node.web.tokens import TokenStore

Changes = Callable[[], AbstractContextManager[trio.MemoryReceiveChannel[None]]]
"""Opens a channel that is notified of changes."""


@dataclass(frozen=True, slots=True)
class WebParts:
    """The parts of the node that the HTTP interface uses.

    Attributes:
        changes: Notifications for the topics of ``node.web.feed``, by their names.
        metrics: Returns the body of ``/metrics``.
        routes: Routes besides those of ``node.web.routes``; they are read at the first connection.
    """

    tokens: TokenStore
    operations: Operations
    changes: Mapping[str, Changes]
    metrics: Callable[[], Awaitable[bytes]]
    orders: LeftOrders
    routes: list[Route] = field(default_factory=list)
