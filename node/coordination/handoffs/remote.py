"""Fetches one document from another machine of the owner."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.ports import Channels, Incoming, Member
from mesh.base.printable import one_line
from node.base.messages.handoffs import HANDOFF_MESSAGES, PIECE_BYTES_MAX, Fetch, Piece
from node.base.peers.asking import open_conversation
from node.base.peers.channels import Conversation
from node.base.peers.on_demand import link_s
from node.base.peers.purposes import PURPOSE_HANDOFFS

SILENCE_S = 10.0
"""Time in which the next piece must pass; then the machine counts as unreachable."""


async def fetch(channels: Channels, member: Member, request: Fetch, bytes_max: int) -> bytes:
    """Return a machine's answer.

    Raises:
        Unreachable, Refused, PeerFault: There is none.
    """
    data = bytearray()
    with trio.move_on_after(SILENCE_S + link_s(member)) as scope:
        async with open_conversation(
            channels, member.node, PURPOSE_HANDOFFS, HANDOFF_MESSAGES, request
        ) as conversation:
            async for piece in conversation:
                if not isinstance(piece, Piece) or len(data) + len(piece.data) > bytes_max:
                    raise PeerFault(f"{member.label} sent an invalid answer")
                if piece.error:
                    raise Refused(f"{member.label}: {one_line(piece.error, 200)}", reason="peer")
                if not piece.data:
                    return bytes(data)
                data += piece.data
                scope.relative_deadline = SILENCE_S
    raise Unreachable(f"{member.label} does not answer")


async def serve(incoming: Incoming, answer: Callable[[Fetch], Awaitable[bytes]]) -> None:
    """Answer one request; the table of purposes admits only the owner's machines."""
    conversation = Conversation(incoming.channel, HANDOFF_MESSAGES)
    with trio.move_on_after(SILENCE_S) as scope:
        request = HANDOFF_MESSAGES.decode_untrusted(incoming.request, bytes_max=512)
        try:
            data, error = await answer(request) if isinstance(request, Fetch) else b"", ""
        except MeshError as fault:
            data, error = b"", fault.message.encode("ascii", "replace").decode()[:200]
        for at in range(0, len(data), PIECE_BYTES_MAX):
            await conversation.send(Piece(data[at : at + PIECE_BYTES_MAX]))
            scope.relative_deadline = SILENCE_S
        await conversation.send(Piece(error=error))
