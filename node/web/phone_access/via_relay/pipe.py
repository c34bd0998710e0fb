"""Copies bytes between a socket and a channel, at either end of a forwarded connection."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from mesh.base.errors import Unreachable
from mesh.base.ports import Channel

PIECE_BYTES = 32 * 1024
BYTES_S = 1 << 20
"""Bytes a second that each end takes from its socket; a faster sender waits."""
IDLE_S = 330.0
"""Seconds without a byte after which a connection is closed; a request may take 300."""
SEND_S = 20.0
"""Seconds in which a socket must take a piece; then it is closed."""


async def run_pipe(stream: trio.SocketStream, channel: Channel) -> None:
    """Copy in both directions until one ends, and close the socket."""

    async def to_channel() -> None:
        while piece := await stream.receive_some(PIECE_BYTES):
            nursery.cancel_scope.deadline = trio.current_time() + IDLE_S
            await channel.send(piece)
            await trio.sleep(len(piece) / BYTES_S)

    async def to_socket() -> None:
        while piece := await channel.receive():
            nursery.cancel_scope.deadline = trio.current_time() + IDLE_S
            with trio.fail_after(SEND_S):
                await stream.send_all(piece)

    async def copy(direction: Callable[[], Awaitable[None]]) -> None:
        with suppress(Unreachable, trio.BrokenResourceError, trio.TooSlowError):
            await direction()
        nursery.cancel_scope.cancel()

    async with stream, trio.open_nursery() as nursery:
        nursery.cancel_scope.deadline = trio.current_time() + IDLE_S
        nursery.start_soon(copy, to_channel)
        nursery.start_soon(copy, to_socket)
