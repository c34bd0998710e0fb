"""Requests about a session to the user's machine that has it: its last turns, and its state at this moment.

No machine stores the answers: they are read for each request, without secrets.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

import trio

from mesh.base.codec import Struct
from mesh.base.errors import PeerFault
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, Channels, Incoming, Member
from node.base.messages.sessions import PARTS_MAX, SESSION_MESSAGES, TURNS_BYTES_MAX, AskKnown, AskState, SessionRequest
from node.base.peers.asking import open_request
from node.base.peers.channels import Conversation
from node.base.peers.purposes import PURPOSE_SESSION
from node.base.peers.serving import Handler

ANSWER_S = PURPOSE_SESSION.serve_s
"""Time limit for a request; after that the machine counts as unreachable."""
READERS_MAX = 4
"""Transcripts that are read for other machines at the same time; further requests wait."""

T = TypeVar("T")
Answer = Callable[[SessionRequest], Awaitable[Sequence[Struct]]]
"""Returns the messages that answer a request about a session of this machine."""


async def ask_machine(channels: Channels, member: Member, request: SessionRequest, expected: type[T]) -> list[T]:
    """Send a request to another machine, and return the messages of its answer.

    Raises:
        Unreachable: The machine is away, or does not answer.
        PeerFault: Its answer is invalid.
    """
    found: list[T] = []
    async with open_request(
        channels, member, PURPOSE_SESSION, SESSION_MESSAGES, request, wait_s=ANSWER_S
    ) as conversation:
        async for message in conversation:
            is_too_large = conversation.received_bytes > TURNS_BYTES_MAX + CHANNEL_MESSAGE_BYTES_MAX
            if not isinstance(message, expected) or len(found) == PARTS_MAX or is_too_large:
                raise PeerFault(f"{member.label} sent an invalid answer about the session")
            found.append(message)
    return found


def request_handler(answer: Answer, check_trusted: Callable[[Incoming], None]) -> Handler:
    """Make the handler of requests about this machine's sessions; only their ids and states need no trust."""
    readers = trio.CapacityLimiter(READERS_MAX)

    async def serve(incoming: Incoming) -> None:
        request = SESSION_MESSAGES.decode_untrusted(incoming.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if not isinstance(request, SessionRequest):
            raise PeerFault("the message is no request about a session")
        if not isinstance(request, AskKnown | AskState):
            check_trusted(incoming)
        async with readers:
            await Conversation(incoming.channel, SESSION_MESSAGES).send(*await answer(request))

    return serve
