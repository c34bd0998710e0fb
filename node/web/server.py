"""Listeners of the HTTP interface.

The web framework is loaded at the first connection, so a node that serves none does not pay for it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

import trio

from node.base.supervisor import contained, require_own_files
from node.web.listener_rules import Entrance
from node.web.ports import WebParts

if TYPE_CHECKING:
    from node.web.service import Service

ACCEPT_PAUSE_S = 0.5

_log = logging.getLogger(__name__)


def _load_service(parts: WebParts) -> Service:
    from node.web.service import Service

    return Service(parts)


async def next_connection(listener: trio.SocketListener) -> trio.SocketStream:
    """Accept a connection; after an error, such as too many open files, try again."""
    while True:
        try:
            return await listener.accept()
        except OSError as error:
            _log.warning("a connection of a page or phone cannot be accepted: %s", error.strerror)
            await trio.sleep(ACCEPT_PAUSE_S)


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
        self._service: Service | None = None
        self._loading = trio.Lock()
        self._loaded = trio.Event()

    async def run(self) -> None:
        """Run the work that all connections share, once there has been one, until cancelled."""
        await self._loaded.wait()
        assert self._service is not None
        await self._service.run()

    async def serve(self, listener: trio.SocketListener, entrance: Entrance) -> None:
        """Serve a listener until cancelled; then it and its connections are closed, and the logins of its pages end."""
        async with listener:
            try:
                await self._accept(listener, entrance)
            finally:
                if "page" in entrance.kinds:
                    self.tokens.end_pages()

    async def serve_forwarded(self, stream: trio.SocketStream, entrance: Entrance, address: str) -> None:
        """Serve one connection to its end, which a relay passes on from an IP address."""
        service = await self._load()
        async with trio.open_nursery() as nursery:
            await service.accept(stream, entrance, nursery, address)

    async def _accept(self, listener: trio.SocketListener, entrance: Entrance) -> None:
        async with trio.open_nursery() as connections:
            while True:
                stream = await next_connection(listener)
                with contained("the HTTP interface") as failure:
                    await (await self._load()).accept(stream, entrance, connections)
                if failure.error is not None:
                    await trio.aclose_forcefully(stream)
                    await trio.sleep(ACCEPT_PAUSE_S)

    async def _load(self) -> Service:
        async with self._loading:
            if self._service is None:
                require_own_files()
                self._service = await trio.to_thread.run_sync(_load_service, self._parts)
                self._loaded.set()
            return self._service
