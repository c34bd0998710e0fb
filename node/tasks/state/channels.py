"""Channels for task messages: serves the ones that other machines open, with a limit that keeps room for the owner's own machines."""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import TypeVarTuple

import trio

from mesh.base.errors import Damaged, OurFault, PeerFault, mesh_error_in
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Directory, Incoming
from node.messages.tasks import TASK_MESSAGES
from node.supervisor import REPLACED, contained
from node.system.build import is_replaced

Ts = TypeVarTuple("Ts")


async def serve_channel(serve: Callable[[Incoming, *Ts], Awaitable[None]], one: Incoming, *args: *Ts) -> None:
    """Serve one channel. An error ends only that channel, and so that the peer cannot take it for an empty answer."""
    with contained("a request of another machine") as failure:
        await serve(one, *args)
    if failure.error is not None:
        one.channel.close_nowait(failure.error.message if failure.is_unforeseen or failure.error.message == REPLACED else failure.error.kind)


async def serve_channels(
    incoming: AsyncIterable[Incoming], directory: Directory, serve: Callable[[Incoming], Awaitable[None]], channels_max: int
) -> None:
    """Serve incoming channels concurrently until cancelled.

    A requester may hold a channel for as long as its task runs. So the machines of other people together get only
    half of the channels.

    Args:
        incoming: Channels as they are opened.
        directory: Tells whose machines they are.
        serve: Serves one channel until it ends.
        channels_max: Number of channels at a time; further ones are closed as busy.
    """
    open_of = {True: 0, False: 0}

    async def handle(one: Incoming, mine: bool) -> None:
        try:
            await serve_channel(serve, one)
        finally:
            open_of[mine] -= 1

    async with trio.open_nursery() as nursery:
        async for one in incoming:
            member = directory.member(one.channel.peer)
            mine = member is not None and member.mine
            if sum(open_of.values()) >= channels_max or (not mine and open_of[mine] >= channels_max // 2):
                nursery.start_soon(one.channel.aclose, "busy")
                continue
            open_of[mine] += 1
            nursery.start_soon(handle, one, mine)


CLOSE_S = 2.0
"""Time a channel has to close in order before it is dropped."""


@asynccontextmanager
async def closing(channel: Channel) -> AsyncIterator[None]:
    """Close a channel at the end of a block; an error in the block is sent to the peer as the reason."""
    reason = ""
    try:
        yield
    except (PeerFault, OurFault) as fault:
        reason = fault.message
        raise
    except BaseException as error:
        if isinstance(error, Damaged) or (isinstance(error, Exception) and mesh_error_in(error) is None):
            reason = REPLACED if is_replaced() else "an error in its node"
        raise
    finally:
        with trio.move_on_after(CLOSE_S, shield=True):
            await channel.aclose(reason)


async def receive_message(channel: Channel) -> object:
    """Wait for the next task message.

    Returns:
        The message, or None once the peer has closed the channel.

    Raises:
        Malformed: The peer sent something else.
        Unreachable: The link was lost.
    """
    while True:
        data = await channel.receive()
        if data is None:
            return None
        message: object = TASK_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if message is not None:
            return message
