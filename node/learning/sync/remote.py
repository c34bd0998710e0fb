"""Both ends of the channel that carries one offer; the table of purposes lets only the owner's machines open it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

import trio

from hive.redaction.redact import redact
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member
from node.base.agents.transcript import fit
from node.base.messages.sync import CHUNK_BYTES, SYNC_MESSAGES, OfferChunk, OfferReply, OfferStart
from node.base.peers.asking import Silent, open_conversation, why_missing
from node.base.peers.channels import Conversation, expected
from node.base.peers.purposes import PURPOSE_SYNC

OFFER_S = PURPOSE_SYNC.serve_s
"""Seconds for one offer and its reply; then the other machine counts as away."""


async def send_offers(channels: Channels, member: Member, offers: Mapping[str, bytes]) -> dict[str, object]:
    """Send encoded offers to a machine, and describe what became of each and whether the machine was reached."""
    rows, state, reason = [], "reached", None
    try:
        for name, data in offers.items():
            reply = await _send(channels, member.node, data)
            rows.append(
                {
                    "name": name,
                    "state": reply.state if reply.state in ("offered", "same") else "refused",
                    "reason": reply.reason or None,
                }
            )
    except MeshError as error:
        states = {"away": "away", "silent": "away"}
        state, reason = states.get(why_missing(error), "refused"), error.message
    return {"node": base32(member.node), "name": member.name, "state": state, "reason": reason, "offers": rows}


async def _send(channels: Channels, node: NodeId, data: bytes) -> OfferReply:
    with trio.move_on_after(OFFER_S):
        async with open_conversation(
            channels, node, PURPOSE_SYNC, SYNC_MESSAGES, OfferStart(len(data)), bulk=True
        ) as conversation:
            if (reply := await conversation.expect(OfferReply)).state != "ready":
                return reply
            await conversation.send_bytes(OfferChunk, data, CHUNK_BYTES)
            return await conversation.expect(OfferReply)
    raise Silent("it did not answer in time")


async def receive_offer(take: Callable[[NodeId, bytes], Awaitable[bool]], incoming: Incoming) -> None:
    """Receive one offer; ``take`` stores it durably, and returns False if it would change nothing."""
    conversation = Conversation(incoming.channel, SYNC_MESSAGES)
    start = expected(OfferStart, SYNC_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX))
    await conversation.send(OfferReply("ready"))
    data = await conversation.receive_bytes(OfferChunk, start.size, CHUNK_BYTES)
    try:
        reply = OfferReply("offered" if await take(incoming.channel.peer, data) else "same")
    except MeshError as error:
        reply = OfferReply("refused", fit(redact(error.message), 400))
    await conversation.send(reply)
