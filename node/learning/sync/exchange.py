"""Both ends of the channel that carries one offer; the table of purposes lets only the owner's machines open it."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

import trio

from hive.redaction.redact import redact
from mesh.base.codec import Malformed
from mesh.base.errors import MeshError, Unreachable
from mesh.base.names import NodeId, base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, NOT_SERVED, Channels, Directory, Incoming, Member
from node.agents.transcript import fit
from node.messages.sync import CHUNK_BYTES, PURPOSE_SYNC, SYNC_MESSAGES, OfferChunk, OfferReply, OfferStart
from node.tasks.state.channels import closing, serve_channels

OFFER_S = 30.0
"""Seconds for one offer and its reply; then the other machine counts as away."""
CHANNELS_MAX = 8
"""Offers that are received at once; the next channel is closed as busy."""

T = TypeVar("T")
_log = logging.getLogger(__name__)


def _expect(shape: type[T], data: bytes | None) -> T:
    if data is None:
        raise Unreachable("it closed the channel")
    message = SYNC_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    if not isinstance(message, shape):
        raise Malformed("the message is out of order")
    return message


async def send_offers(channels: Channels, member: Member, offers: Mapping[str, bytes]) -> dict[str, object]:
    """Send encoded offers to a machine, and describe what became of each and whether the machine was reached."""
    rows, state, reason = [], "reached", None
    try:
        for name, data in offers.items():
            reply = await _send(channels, member.node, data)
            rows.append({"name": name, "state": reply.state if reply.state in ("offered", "same") else "refused", "reason": reply.reason or None})
    except MeshError as error:
        is_away = isinstance(error, Unreachable) and not any(words in error.message for words in ("only for machines", "busy"))
        state, reason = "too_old" if NOT_SERVED in error.message else "away" if is_away else "refused", error.message
    return {"node": base32(member.node), "name": member.name, "state": state, "reason": reason, "offers": rows}


async def _send(channels: Channels, node: NodeId, data: bytes) -> OfferReply:
    with trio.move_on_after(OFFER_S):
        channel = await channels.open_channel(node, PURPOSE_SYNC, SYNC_MESSAGES.encode(OfferStart(len(data))), bulk=True)
        async with closing(channel):
            if (reply := _expect(OfferReply, await channel.receive())).state != "ready":
                return reply
            for start in range(0, len(data), CHUNK_BYTES):
                await channel.send(SYNC_MESSAGES.encode(OfferChunk(data[start : start + CHUNK_BYTES])))
            return _expect(OfferReply, await channel.receive())
    raise Unreachable("it did not answer in time")


async def run_receiving(channels: Channels, directory: Directory, take: Callable[[NodeId, bytes], Awaitable[bool]]) -> None:
    """Receive offers until cancelled; ``take`` stores one durably, and returns False if it would change nothing."""

    async def serve(incoming: Incoming) -> None:
        channel, data = incoming.channel, bytearray()
        try:
            with trio.move_on_after(OFFER_S):
                async with closing(channel):
                    size = _expect(OfferStart, incoming.request).size
                    await channel.send(SYNC_MESSAGES.encode(OfferReply("ready")))
                    for _ in range(0, size, CHUNK_BYTES):
                        data += _expect(OfferChunk, await channel.receive()).data
                    try:
                        reply = OfferReply("offered" if await take(channel.peer, bytes(data)) else "same")
                    except MeshError as error:
                        reply = OfferReply("refused", fit(redact(error.message), 400))
                    await channel.send(SYNC_MESSAGES.encode(reply))
        except MeshError as error:
            _log.info("an offer was not received: %s", error.message)

    await serve_channels(channels.incoming(range(PURPOSE_SYNC, PURPOSE_SYNC + 1)), directory, serve, CHANNELS_MAX)
