"""The channels of ``update``: one carries an offer with its wheel, another the report of its end."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol, TypeVar

import trio

from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channel, Channels, Directory, Incoming, Member
from node.messages.update import (
    CHUNK_BYTES,
    PURPOSE_UPDATE,
    UPDATE_MESSAGES,
    UpdateChunk,
    UpdateOffer,
    UpdateReply,
    UpdateReport,
)
from node.tasks.state.channels import closing, serve_channels
from node.update.attempt import short_reason

TRANSFER_S = 300.0
"""Seconds for one offer with its wheel; then the other machine counts as away."""
REPORT_S = 20.0
"""Seconds for one report; then it is sent again later."""
CHANNELS_MAX = 4
"""Channels that are served at once; the next is closed as busy."""

T = TypeVar("T")


class OfferTaker(Protocol):
    """The receiving end of offers; both methods refuse by a ``MeshError``."""

    def judge(self, sender: Member, offer: UpdateOffer) -> UpdateReply:
        """Reply to an announcement."""
        ...

    async def take(self, sender: Member, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
        """Reply to the wheel."""
        ...


def _expect(shape: type[T], data: bytes | None) -> T:
    if data is None:
        raise Unreachable("it closed the channel")
    message = UPDATE_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if not isinstance(message, shape):
        raise Malformed("the message is out of order")
    return message


async def send_offer(channels: Channels, node: NodeId, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
    """Offer a wheel to a machine, and return its last reply; raises ``MeshError``."""
    with trio.move_on_after(TRANSFER_S):
        channel = await channels.open_channel(node, PURPOSE_UPDATE, UPDATE_MESSAGES.encode(offer), bulk=True)
        async with closing(channel):
            if (reply := _expect(UpdateReply, await channel.receive())).state != "ready":
                return reply
            for start in range(0, len(wheel), CHUNK_BYTES):
                await channel.send(UPDATE_MESSAGES.encode(UpdateChunk(wheel[start : start + CHUNK_BYTES])))
            return _expect(UpdateReply, await channel.receive())
    raise Unreachable("it did not answer in time")


async def send_report(channels: Channels, node: NodeId, report: UpdateReport) -> bool:
    """Tell a machine how its offer ended; returns whether it has noted that."""
    try:
        with trio.move_on_after(REPORT_S):
            channel = await channels.open_channel(node, PURPOSE_UPDATE, UPDATE_MESSAGES.encode(report))
            async with closing(channel):
                return _expect(UpdateReply, await channel.receive()).state == "noted"
    except MeshError:
        return False
    return False


async def _receive_offer(channel: Channel, sender: Member, offer: UpdateOffer, taker: OfferTaker) -> UpdateReply:
    if (reply := taker.judge(sender, offer)).state != "ready":
        return reply
    await channel.send(UPDATE_MESSAGES.encode(reply))
    wheel = bytearray()
    for _ in range(0, offer.size, CHUNK_BYTES):
        wheel += _expect(UpdateChunk, await channel.receive()).data
    return await taker.take(sender, offer, bytes(wheel))


async def run_serving(channels: Channels, directory: Directory, taker: OfferTaker, note: Callable[[Member, UpdateReport], Awaitable[None]]) -> None:
    """Receive the offers and reports of the owner's other machines until cancelled."""

    async def reply_to(incoming: Incoming) -> UpdateReply:
        sender = directory.member(incoming.channel.peer)
        if sender is None or not (sender.mine and sender.is_in):
            return UpdateReply("refused", "updates are only for machines of the same owner")
        request = UPDATE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(request, UpdateReport):
            await note(sender, request)
            return UpdateReply("noted")
        return await _receive_offer(incoming.channel, sender, _expect(UpdateOffer, incoming.request), taker)

    async def serve(incoming: Incoming) -> None:
        with trio.move_on_after(TRANSFER_S):
            async with closing(incoming.channel):
                try:
                    reply = await reply_to(incoming)
                except (MeshError, OSError) as error:
                    reply = UpdateReply("refused", short_reason(str(error)))
                try:
                    await incoming.channel.send(UPDATE_MESSAGES.encode(reply))
                except MeshError:
                    return

    await serve_channels(channels.incoming(range(PURPOSE_UPDATE, PURPOSE_UPDATE + 1)), directory, serve, CHANNELS_MAX)
