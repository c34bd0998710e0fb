"""The asking ends of the channels of ``machine update``: one carries an offer with its wheel, another the report of its
end.
"""

from __future__ import annotations

from contextlib import suppress

import trio

from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import Channels
from node.base.messages.update import CHUNK_BYTES, UPDATE_MESSAGES, UpdateChunk, UpdateOffer, UpdateReply, UpdateReport
from node.base.peers.asking import Silent, ask, open_conversation
from node.base.peers.purposes import PURPOSE_UPDATE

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
