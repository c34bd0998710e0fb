"""The channels of ``update``: one carries an offer with its wheel, another the report of its end."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member
from node.base.messages.update import CHUNK_BYTES, UPDATE_MESSAGES, UpdateChunk, UpdateOffer, UpdateReply, UpdateReport
from node.base.peers.asking import Silent, ask, open_conversation
from node.base.peers.channels import Conversation, expected
from node.base.peers.purposes import PURPOSE_UPDATE
from node.base.peers.rights import INSTALL, roles_for
from node.machines.update.attempt import short_reason

if TYPE_CHECKING:
    from node.machines.update.receiver import Receiver

TRANSFER_S = PURPOSE_UPDATE.serve_s
"""Seconds for one offer with its wheel; then the other machine counts as away."""
REPORT_S = 20.0
"""Seconds for one report; then it is sent again later."""


async def send_offer(channels: Channels, node: NodeId, offer: UpdateOffer, wheel: bytes) -> UpdateReply:
    """Offer a wheel to a machine, and return its last reply; raises ``MeshError``."""
    with trio.move_on_after(TRANSFER_S):
        async with open_conversation(channels, node, PURPOSE_UPDATE, UPDATE_MESSAGES, offer, bulk=True) as conversation:
            if (reply := await conversation.expect(UpdateReply)).state != "ready":
                return reply
            await conversation.send_bytes(UpdateChunk, wheel, CHUNK_BYTES)
            return await conversation.expect(UpdateReply)
    raise Silent("it did not answer in time")


async def send_report(channels: Channels, node: NodeId, report: UpdateReport) -> bool:
    """Tell a machine how its offer ended; returns whether it has noted that."""
    with suppress(MeshError), trio.move_on_after(REPORT_S):
        return (await ask(channels, node, PURPOSE_UPDATE, UPDATE_MESSAGES, report, UpdateReply)).state == "noted"
    return False


async def answer_request(
    receiver: Receiver, note: Callable[[Member, UpdateReport], Awaitable[None]], incoming: Incoming
) -> None:
    """Receive an offer or a report of another machine of the owner."""
    conversation = Conversation(incoming.channel, UPDATE_MESSAGES)

    async def reply_to() -> UpdateReply:
        sender = receiver.directory.member(incoming.channel.peer)
        if sender is None or not sender.is_in_fleet:
            return UpdateReply("refused", "updates are only for machines of the same owner")
        request = UPDATE_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(request, UpdateReport):
            await note(sender, request)
            return UpdateReply("noted")
        if sender.roles.isdisjoint(roles_for(INSTALL)):
            return UpdateReply("refused", "only machines with the role member can offer an update")
        offer = expected(UpdateOffer, request)
        if (verdict := receiver.judge(sender, offer)).state != "ready":
            return verdict
        await conversation.send(verdict)
        return await receiver.take(
            sender, offer, await conversation.receive_bytes(UpdateChunk, offer.size, CHUNK_BYTES)
        )

    try:
        reply = await reply_to()
    except (MeshError, OSError) as error:
        reply = UpdateReply("refused", short_reason(str(error)))
    await conversation.send(reply)
