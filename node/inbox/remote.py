"""Both ends of the inbox's two channels.

One carries a signed answer to the machine of its request. On the other, machines of one owner ask for the whole text of
an item, and whether a machine has hooks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Directory, Incoming
from mesh.base.printable import escaped_exactly, truncate
from node.base.messages.inbox import (
    CHUNK_BYTES,
    INBOX_MESSAGES,
    WHOLE_BYTES_MAX,
    AskHooks,
    AskWhole,
    HooksState,
    Whole,
    WholeChunk,
)
from node.base.messages.tasks import TASK_MESSAGES, Answer, Answered, WaitingBody
from node.base.peers.asking import open_channel
from node.base.peers.channels import Conversation, closing, receive_message
from node.base.peers.purposes import PURPOSE_ANSWER, PURPOSE_INBOX
from node.base.peers.serving import request_of, serve
from node.inbox.items.item import Item

CONFIRM_S = 8.0
"""Time in which another machine must confirm an answer; after that its fate is reported as unknown."""
_ENCODED_BYTES_MAX = WHOLE_BYTES_MAX + 32 * 1024  # With the positions of the choices.


async def send_answer(channels: Channels, node: NodeId, answer: Answer) -> Answered:
    """Send a signed answer to the machine of its request, and return that machine's confirmation.

    Raises:
        Refused: The machine did not take the answer.
        Unreachable, PeerFault: It did not confirm the answer.
    """
    channel = None
    with trio.move_on_after(CONFIRM_S):
        channel = await channels.open_channel(node, PURPOSE_ANSWER.number, TASK_MESSAGES.encode(answer))
        async with closing(channel):
            reply = await receive_message(channel)
        if not isinstance(reply, Answered):
            raise PeerFault("the other machine did not confirm the answer")
        if not reply.taken:
            raise Refused(escaped_exactly(reply.detail), reason=escaped_exactly(reply.reason))
        return Answered(True, "", escaped_exactly(reply.detail), escaped_exactly(reply.note))
    if channel is None:
        raise Unreachable("there is no link to that machine now", hint="see hivemesh machine list")
    raise Unreachable("no reply came in time; the answer may still arrive there", hint="see hivemesh inbox")


async def run_taking_answers(
    channels: Channels, directory: Directory, take: Callable[[Answer, NodeId], Awaitable[Answered]]
) -> None:
    """Serve the answers of other machines until cancelled; any member may send one, and ``take`` judges it."""

    async def answer(incoming: Incoming) -> None:
        reply = await take(request_of(incoming, TASK_MESSAGES, Answer), incoming.channel.peer)
        reply = replace(reply, detail=truncate(reply.detail, 400), note=truncate(reply.note, 400))
        await incoming.channel.send(TASK_MESSAGES.encode(reply))

    await serve(channels, directory, PURPOSE_ANSWER, answer)


async def fetch_whole(channels: Channels, node: NodeId, body: WaitingBody) -> WaitingBody | None:
    """Fetch the whole texts of an item from its machine; returns None if it does not send them. The caller limits the
    time.
    """
    data = b""
    try:
        async with open_channel(
            channels, node, PURPOSE_INBOX, INBOX_MESSAGES.encode(AskWhole(body.request))
        ) as channel:
            while len(data) <= _ENCODED_BYTES_MAX and (message := await channel.receive()) is not None:
                chunk = INBOX_MESSAGES.decode_untrusted(message, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
                if not isinstance(chunk, WholeChunk):
                    raise Malformed("this is no part of an inbox item")
                data += chunk.data
        whole = decode_untrusted(Whole, data, bytes_max=_ENCODED_BYTES_MAX)
    except MeshError:
        return None
    return replace(body, what=whole.what, command=whole.command, digest=whole.digest, asked=whole.asked, complete=True)


async def ask_hooks(channels: Channels, node: NodeId) -> bool | None:
    """Ask whether a machine has hooks; returns None if it cannot be reached. The caller limits the time."""
    try:
        async with open_channel(channels, node, PURPOSE_INBOX, INBOX_MESSAGES.encode(AskHooks())) as channel:
            state = INBOX_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    except MeshError:
        return None
    return state.installed if isinstance(state, HooksState) else None


async def run_serving(
    channels: Channels, directory: Directory, find: Callable[[bytes], Item | None], has_hooks: Callable[[], bool]
) -> None:
    """Serve the requests for texts and hooks until cancelled; the table of purposes lets only the owner's
    machines ask.
    """

    async def answer(incoming: Incoming) -> None:
        conversation = Conversation(incoming.channel, INBOX_MESSAGES)
        asked = INBOX_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if isinstance(asked, AskHooks):
            await conversation.send(HooksState(has_hooks()))
        elif isinstance(asked, AskWhole) and (item := find(asked.request)) is not None and not item.request.withheld:
            data = encode(Whole(item.body.what, item.body.command, item.body.digest, item.body.asked))
            await conversation.send_bytes(WholeChunk, data, CHUNK_BYTES)

    await serve(channels, directory, PURPOSE_INBOX, answer)
