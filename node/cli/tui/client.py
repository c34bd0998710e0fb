"""Client of the control socket for asyncio, on which Textual runs. It has the protocol and the errors of
``node.cli.client``.
"""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any, cast

from mesh.base.errors import OurFault
from node.base.home.paths import Home
from node.base.operations.protocol import ANSWER_LINE_BYTES_MAX
from node.base.replies import Name, Reply
from node.cli.client import ANSWER_S, NodeGone, answered, connect, request_line

RETRY_S = 1.0
"""Pause before a stream that has failed is opened again."""


class Exchange:
    """One request to the node, its events and its result."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self.result: Any = None

    async def events(self) -> AsyncIterator[tuple[dict[str, Any], bytes]]:
        """Yield each event with the raw bytes that follow it, until the result arrives, which is then in ``result``.

        Raises:
            NodeError: The node returned an error.
            NodeGone: The node closed the connection.
            OurFault: The node's answer is invalid.
        """
        while True:
            try:
                answer = json.loads(await self._reader.readuntil(b"\n"))
                if "result" in answer:
                    self.result = answer["result"]
                    return
                if "error" in answer:
                    raise answered(answer["error"])
                event = answer["event"]
                data = await self._reader.readexactly(event.get("bytes", 0) if event.get("kind") == "output" else 0)
            except (OSError, asyncio.IncompleteReadError):
                raise NodeGone("the node stopped before it answered") from None
            except (ValueError, KeyError, TypeError, AttributeError, asyncio.LimitOverrunError):
                raise OurFault(
                    "the node's answer is invalid", hint="restart the node: hivemesh down, then hivemesh up -d"
                ) from None
            yield event, data

    async def send(self, piece: bytes) -> None:
        """Send one piece of data, the last one empty; a closed connection is reported by ``events``, not here."""
        if not self._writer.is_closing():
            self._writer.write(len(piece).to_bytes(4, "big") + piece)
            with suppress(OSError):
                await self._writer.drain()


class NodeClient:
    """Calls operations of the node of one home, each on a connection of its own. Every error is a ``MeshError``."""

    def __init__(self, home: Home) -> None:
        self.home = home

    @asynccontextmanager
    async def open(self, operation: Name, args: Mapping[str, object], *, data: bool = False) -> AsyncIterator[Exchange]:
        """Start an operation, which is cancelled at the end of the block; with ``data`` it reads what ``Exchange.send``
        sends.
        """
        connection = socket.socket(fileno=connect(self.home).detach())
        reader, writer = await asyncio.open_unix_connection(sock=connection, limit=ANSWER_LINE_BYTES_MAX)
        try:
            writer.write(request_line(operation, args, has_data=data))
            yield Exchange(reader, writer)
        finally:
            writer.transport.abort()

    async def call(
        self, operation: Name[Reply], args: Mapping[str, object] | None = None, *, timeout_s: float | None = ANSWER_S
    ) -> Reply:
        """Call an operation and return its result."""
        try:
            async with asyncio.timeout(timeout_s), self.open(operation, args or {}) as exchange:
                async for _ in exchange.events():
                    continue
        except TimeoutError:
            raise OurFault("the node does not answer", hint="check it: hivemesh doctor") from None
        return cast("Reply", exchange.result)


def error_text(error: Exception) -> str:
    """Format the error of a call, with its hint if it has one."""
    return "; ".join(filter(None, (str(error), getattr(error, "hint", ""))))
