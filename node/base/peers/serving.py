"""The serving end of a channel: one accept loop, with the bound, the time limit and the handling of errors."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import TypeVar

import trio

from mesh.base.codec import Registry
from mesh.base.errors import Damaged, MeshError, OurFault, PeerFault, Refused, Unreachable, mesh_error_in
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Directory, Incoming
from node.base.peers.channels import closing
from node.base.peers.purposes import BUSY, Purpose
from node.base.peers.rights import RightSettings, is_trusted, must_ask_text
from node.base.supervisor import REPLACED, contained

Handler = Callable[[Incoming], Awaitable[None]]
"""Serves one channel. It may raise, and closes the channel only to send closing words of its own."""
T = TypeVar("T")

_log = logging.getLogger(__name__)


def listen(channels: Channels, purpose: Purpose) -> trio.MemoryReceiveChannel[Incoming]:
    """Begin to queue the channels of a purpose.

    A service calls this if it has work to do before :func:`serve`; else other machines would take it for too old.
    """
    return channels.incoming(purpose.numbers)


async def serve(
    channels: Channels,
    directory: Directory,
    purpose: Purpose,
    handler: Handler,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve the channels of a purpose concurrently, until cancelled.

    A channel beyond ``purpose.at_once`` is closed as busy. Other people's machines together get only half of them,
    because a requester may hold one for as long as its task runs. A quarter more are kept for those of the owner's
    machines that have none, so that one machine cannot lock the others out.
    """
    open_of = {True: 0, False: 0}
    open_by = Counter[NodeId]()

    async def handle(incoming: Incoming, mine: bool) -> None:
        try:
            await _serve_channel(purpose, handler, incoming)
        finally:
            open_of[mine] -= 1
            open_by[incoming.channel.peer] -= 1
            if not open_by[incoming.channel.peer]:
                del open_by[incoming.channel.peer]

    queue = listen(channels, purpose)
    task_status.started()
    async with trio.open_nursery() as nursery:
        async for incoming in queue:
            member = directory.member(incoming.channel.peer)
            mine = member is not None and member.mine
            spare = purpose.at_once // 4 if mine and not open_by[incoming.channel.peer] else 0
            if sum(open_of.values()) >= purpose.at_once + spare or (not mine and open_of[mine] >= purpose.at_once // 2):
                incoming.channel.close_nowait(BUSY)
            else:
                open_of[mine] += 1
                open_by[incoming.channel.peer] += 1
                nursery.start_soon(handle, incoming, mine)


async def _serve_channel(purpose: Purpose, handler: Handler, incoming: Incoming) -> None:
    """Serve one channel and close it; an error ends only that channel."""
    channel, words = incoming.channel, purpose.failure_words
    try:
        with contained("a request of another machine") as failure, trio.move_on_after(purpose.serve_s):
            try:
                async with nullcontext() if words else closing(channel):
                    await handler(incoming)
                    words = ""
            except* MeshError as errors:
                error = mesh_error_in(errors)
                assert error is not None
                _log.log(_level(error), "%s: a request of another machine failed: %s", purpose.name, error.message)
                words = REPLACED if error.reason == "files_replaced" else words
        if failure.error is not None:
            words = failure.error.message if failure.is_unforeseen else failure.error.kind
    finally:
        channel.close_nowait(words)


def _level(error: MeshError) -> int:
    if isinstance(error, OurFault | Damaged):
        return logging.WARNING
    return logging.DEBUG if isinstance(error, Unreachable) else logging.INFO


def check_trusted(incoming: Incoming, directory: Directory, settings: RightSettings) -> None:
    """Close the channel of a machine that is not trusted, with the cure as its words, and raise Refused."""
    asker = directory.member(incoming.channel.peer)
    if asker is not None and not is_trusted(asker.node, settings):
        incoming.channel.close_nowait(words := must_ask_text(asker))
        raise Refused(words)


def request_of(
    incoming: Incoming, messages: Registry, kind: type[T], *, bytes_max: int = CHANNEL_MESSAGE_BYTES_MAX
) -> T:
    """Decode the message that opened a channel; raises ``PeerFault`` if it is not of this kind."""
    request = messages.decode_untrusted(incoming.request, bytes_max=bytes_max)
    if not isinstance(request, kind):
        raise PeerFault("the first message does not fit the channel's purpose")
    return request
