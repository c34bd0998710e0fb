"""Listeners of the HTTP interface. The web framework is loaded at the first connection, so a node that serves none does not pay for it."""

from __future__ import annotations

import importlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Protocol

import trio

from node.supervisor import contained, require_own_files
from node.web.entrance import Entrance
from node.web.operations import Operations
from node.web.route import Route
from node.web.tokens import TokenStore

ACCEPT_PAUSE_S = 0.5

Changes = Callable[[], AbstractContextManager[trio.MemoryReceiveChannel[None]]]
"""Opens a channel that is notified of changes."""

_log = logging.getLogger(__name__)


class _Service(Protocol):
    async def run(self) -> None: ...

    async def accept(self, stream: trio.SocketStream, entrance: Entrance, nursery: trio.Nursery) -> None: ...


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
    routes: list[Route] = field(default_factory=list)


class WebServer:
    """Serves the HTTP interface on any number of listeners.

    Attributes:
        local_url: Address of the page on loopback; empty if the node listens on no such address, or on others too.
    """

    def __init__(self, parts: WebParts) -> None:
        self.tokens = parts.tokens
        self.routes = parts.routes
        self.local_url = ""
        self._parts = parts
        self._service: _Service | None = None
        self._loading = trio.Lock()
        self._loaded = trio.Event()

    async def run(self) -> None:
        """Run the work that all connections share, once there has been one, until cancelled."""
        await self._loaded.wait()
        assert self._service is not None
        await self._service.run()

    async def serve(self, listener: trio.SocketListener, entrance: Entrance) -> None:
        """Serve a listener until cancelled; then it and its connections are closed."""
        async with listener, trio.open_nursery() as connections:
            while True:
                try:
                    stream = await listener.accept()
                except OSError as error:
                    _log.warning("the HTTP interface cannot accept a connection: %s", error.strerror)
                    await trio.sleep(ACCEPT_PAUSE_S)
                    continue
                with contained("the HTTP interface") as failure:
                    await (await self._load()).accept(stream, entrance, connections)
                if failure.error is not None:
                    await trio.aclose_forcefully(stream)
                    await trio.sleep(ACCEPT_PAUSE_S)

    async def _load(self) -> _Service:
        async with self._loading:
            if self._service is None:
                require_own_files()
                self._service = await trio.to_thread.run_sync(lambda: importlib.import_module("node.web.service").Service(self._parts))
                self._loaded.set()
            assert self._service is not None
            return self._service
