"""Both ends of the inbox's channel between machines of one owner: the whole text of an item, and whether a machine has hooks."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError
from mesh.base.names import NodeId
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, NOT_SERVED, Channels, Directory, Incoming
from node.inbox.item import Item
from node.messages.inbox import (
    CHUNK_BYTES,
    INBOX_MESSAGES,
    PURPOSE_INBOX,
    WHOLE_BYTES_MAX,
    AskHooks,
    AskWhole,
    HooksState,
    Whole,
    WholeChunk,
)
from node.messages.tasks import WaitingBody
from node.tasks.state.channels import closing, serve_channels

SERVE_S = 10.0
"""Time in which another machine must have read its reply; then the channel is closed."""
CHANNELS_MAX = 32
"""Requests of other machines that are served at once; the next one is closed as busy."""
_ENCODED_BYTES_MAX = WHOLE_BYTES_MAX + 64

_log = logging.getLogger(__name__)


async def fetch_whole(channels: Channels, node: NodeId, body: WaitingBody) -> WaitingBody | None:
    """Fetch the whole texts of an item from its machine; returns None if it does not send them. The caller limits the time."""
    data = b""
    try:
        channel = await channels.open_channel(node, PURPOSE_INBOX, INBOX_MESSAGES.encode(AskWhole(body.request)))
        async with closing(channel):
            while len(data) <= _ENCODED_BYTES_MAX and (message := await channel.receive()) is not None:
                chunk = INBOX_MESSAGES.decode_untrusted(message, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
                if not isinstance(chunk, WholeChunk):
                    raise Malformed("this is no part of an inbox item")
                data += chunk.data
        whole = decode_untrusted(Whole, data, bytes_max=_ENCODED_BYTES_MAX)
    except MeshError:
        return None
    return replace(body, what=whole.what, command=whole.command, digest=whole.digest, complete=True)


async def ask_hooks(channels: Channels, node: NodeId) -> bool | None:
    """Ask whether a machine has hooks; returns None if it cannot be reached. The caller limits the time."""
    try:
        channel = await channels.open_channel(node, PURPOSE_INBOX, INBOX_MESSAGES.encode(AskHooks()))
        async with closing(channel):
            state = INBOX_MESSAGES.decode_untrusted(await channel.receive() or b"", bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    except MeshError as error:
        return False if NOT_SERVED in error.message else None
    return state.installed if isinstance(state, HooksState) else None


async def run_serving(channels: Channels, directory: Directory, find: Callable[[bytes], Item | None], has_hooks: Callable[[], bool]) -> None:
    """Serve both requests until cancelled; the table of purposes lets only the owner's machines ask."""

    async def serve(incoming: Incoming) -> None:
        channel = incoming.channel
        try:
            with trio.move_on_after(SERVE_S):
                async with closing(channel):
                    asked = INBOX_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
                    if isinstance(asked, AskHooks):
                        await channel.send(INBOX_MESSAGES.encode(HooksState(has_hooks())))
                    elif isinstance(asked, AskWhole) and (item := find(asked.request)) is not None and not item.request.withheld:
                        data = encode(Whole(item.body.what, item.body.command, item.body.digest))
                        for start in range(0, len(data), CHUNK_BYTES):
                            await channel.send(INBOX_MESSAGES.encode(WholeChunk(data[start : start + CHUNK_BYTES])))
        except MeshError as error:
            _log.info("a request about the inbox failed: %s", error.message)

    await serve_channels(channels.incoming(range(PURPOSE_INBOX, PURPOSE_INBOX + 1)), directory, serve, CHANNELS_MAX)
