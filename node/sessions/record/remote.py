"""Both ends of a channel that carries one request and its answer of many messages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.codec import Malformed, Struct
from mesh.base.errors import Refused
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member
from node.base.agents.transcript import one_line
from node.base.messages.record import ABOUT_BYTES_MAX, RECORD_MESSAGES, AnswerEnd
from node.base.peers.asking import open_request
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_RECORD

SILENCE_S = 30.0
"""Longest wait for the next message of an answer; then the machine counts as away."""
ANSWER_S = PURPOSE_RECORD.serve_s
"""Longest time for a whole answer; then it fails."""

Send = Callable[[Struct], Awaitable[None]]
"""Takes the next message of an answer."""


async def ask(channels: Channels, member: Member, request: Struct, take: Send) -> None:
    """Send a request to another machine, and pass on the messages of its answer; ``take`` bounds their number.

    Raises:
        Unreachable: The machine is away, or its answer breaks off.
        Refused: It has no such answer.
    """
    async with open_request(
        channels, member, PURPOSE_RECORD, RECORD_MESSAGES, request, wait_s=ANSWER_S, bulk=True
    ) as conversation:
        while not isinstance(message := await _next(conversation, member), AnswerEnd):
            await take(message)
    if message.error:
        raise Refused(f"{member.label}: {message.error}", reason="withheld")


async def _next(conversation: Conversation, member: Member) -> Any:
    with trio.fail_after(SILENCE_S):
        message = await conversation.receive(f"{member.label} broke off its answer")
    if message is None:
        raise Malformed(f"{member.label} sent an unknown message")
    return message


async def serve_request(incoming: Incoming, answer: Callable[[object, Send], Awaitable[None]]) -> None:
    """Answer one request; the table of purposes admits only the owner's machines."""
    conversation, end = Conversation(incoming.channel, RECORD_MESSAGES), AnswerEnd()
    request = RECORD_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
    try:
        await answer(request, conversation.send)
    except Refused as refused:
        end = AnswerEnd(one_line(redact(refused.message), ABOUT_BYTES_MAX))
    await conversation.send(end)
