"""Requests about a session to the user's machine that has it: its last turns, and its state at this moment.

No machine stores the answers: they are read for each request, without secrets.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from typing import TypeVar

import trio

from mesh.base.codec import Struct
from mesh.base.errors import MeshError, PeerFault, Refused, Unreachable
from mesh.base.ports import CHANNEL_MESSAGE_BYTES_MAX, NOT_SERVED, Channel, Channels, Incoming, Member
from node.messages.sessions import (
    PARTS_MAX,
    PURPOSE_SESSION,
    SESSION_MESSAGES,
    TURNS_BYTES_MAX,
    SessionRequest,
)
from node.tasks.state.channels import serve_channel

ANSWER_S = 10.0
"""Time limit for a request; after that the machine counts as unreachable."""
READERS_MAX = 4
"""Requests of other machines that are answered at the same time; further ones wait."""

T = TypeVar("T")
Answer = Callable[[SessionRequest], Awaitable[Sequence[Struct]]]
"""Returns the messages that answer a request about a session of this machine."""

_log = logging.getLogger(__name__)


async def ask_machine(channels: Channels, member: Member, request: SessionRequest, expected: type[T]) -> list[T]:
    """Send a request to another machine, and return the messages of its answer.

    Raises:
        Unreachable: The machine is away, or does not answer.
        Refused: It runs a version without these requests.
        PeerFault: Its answer is invalid.
    """
    if member.state != "live" and not member.linked:
        raise Unreachable(f"{member.name} is away", hint="see hivemesh peers")
    with trio.move_on_after(ANSWER_S):
        channel = await channels.open_channel(member.node, PURPOSE_SESSION, SESSION_MESSAGES.encode(request))
        try:
            return await _receive_all(channel, member, expected)
        except Unreachable as closed:
            if NOT_SERVED not in closed.message:
                raise
            message = f"{member.name} runs a version that does not send a session's turns"
            raise Refused(message, reason="version", hint="update hivemesh there") from None
        finally:
            channel.close_nowait("done")
    raise Unreachable(f"{member.name} did not answer in time")


async def _receive_all(channel: Channel, member: Member, expected: type[T]) -> list[T]:
    found: list[T] = []
    left_bytes = TURNS_BYTES_MAX + CHANNEL_MESSAGE_BYTES_MAX
    while (data := await channel.receive()) is not None:
        left_bytes -= len(data)
        message = SESSION_MESSAGES.decode_untrusted(data, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
        if not isinstance(message, expected) or len(found) == PARTS_MAX or left_bytes < 0:
            raise PeerFault(f"{member.name} sent an invalid answer about the session")
        found.append(message)
    return found


async def run_answers(incoming: AsyncIterable[Incoming], answer: Answer) -> None:
    """Answer requests about this machine's sessions, until cancelled; the table of purposes admits only the owner's machines."""
    readers = trio.CapacityLimiter(READERS_MAX)

    async def serve(one: Incoming) -> None:
        try:
            with trio.move_on_after(ANSWER_S):
                request = SESSION_MESSAGES.decode_untrusted(one.request, bytes_max=CHANNEL_MESSAGE_BYTES_MAX)
                if not isinstance(request, SessionRequest):
                    raise PeerFault("the message is no request about a session")
                async with readers:
                    for message in await answer(request):
                        await one.channel.send(SESSION_MESSAGES.encode(message))
                await one.channel.aclose()
                return
        except MeshError as fault:
            _log.info("a request about a session failed: %s", fault.message)
        one.channel.close_nowait("refused")

    async with trio.open_nursery() as nursery:
        async for one in incoming:
            nursery.start_soon(serve_channel, serve, one)
